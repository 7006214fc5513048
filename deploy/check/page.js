// Looks at the page while the cluster is in one state. The script `page` brings the cluster into each.

const assert = require("node:assert/strict");
const { execSync } = require("node:child_process");
const { createServer } = require("node:http");
const { chromium } = require("playwright-core");

const [state, login, pictures] = process.argv.slice(2);
const { origin, port } = new URL(login);
let page;
const shows = (part, text) => page.locator(part).getByText(text).first().waitFor();
const open = (name) => page.locator("#files").getByRole("link", { name }).click();

async function picture(name) {
  assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page scrolls sideways");
  await page.screenshot({ path: `${pictures}/${name}.png`, fullPage: true });
}

async function otherOriginsGetNothing(browser) {
  const server = createServer((_, response) => response.end("another site")).listen(8000, "127.0.0.1");
  const other = await browser.newPage();
  await other.goto("http://127.0.0.1:8000/");
  for (const path of ["/", "/page.js", "/metrics", "/api/overview"]) {
    for (const mode of ["cors", "no-cors"]) {
      await assert.rejects(other.evaluate(([url, mode]) => fetch(url, { mode }), [origin + path, mode]), /Failed to fetch/);
    }
  }
  assert.equal((await other.goto(`http://rebound.test:${port}/api/overview`)).status(), 403);
  server.close();
}

const states = {
  async empty(browser) {
    await page.goto(origin);
    await shows("#health", "All is well");
    await shows("#files", "Only operators");
    const weight = await page.evaluate(() =>
      performance.getEntries().filter(({ name }) => !name.includes("/api/")).reduce((sum, got) => sum + (got.decodedBodySize ?? 0), 0));
    console.log(`the page weighs ${weight} bytes`);
    assert(weight > 0 && weight < 60_000);
    await picture("empty");
    await otherOriginsGetNothing(browser);
  },
  async healthy() {
    await page.goto(login);
    await open("odd/");
    for (const name of ["<img src=x> #?%+", "\ufffd"]) {
      await open(name);
      await shows("#files", "file of 6 B");
      await open("odd");
    }
    await open("many/");
    await page.getByText("Show more").click();
    await page.waitForFunction(() => document.querySelectorAll("td a").length === 250);
    await open("root");
    await shows("#files", "film.mkv");
    await shows("#health", "All is well");
    await shows("#waits", /held by .*mnt.web/);
    await picture("healthy");
    await page.setViewportSize({ width: 380, height: 700 });
    await picture("narrow");
    await page.locator("#waits").getByText("deploy.lock").click();
    await shows("#files", "waits for a lock");
    await page.setViewportSize({ width: 1200, height: 700 });
    await page.emulateMedia({ colorScheme: "dark" });
    await picture("dark");
    await page.context().setOffline(true);
    await shows("#health", "does not answer");
  },
  async degraded() {
    await page.goto(login);
    await shows("#health", "runs on 2 of 3");
    await shows("#files .down", "3");
    await picture("degraded");
  },
  async down() {
    await page.goto(login);
    await shows("#health", "Programs wait");
    await picture("down");
  },
};

(async () => {
  const executablePath = execSync("command -v chromium").toString().trim();
  const browser = await chromium.launch({ executablePath, args: ["--host-resolver-rules=MAP rebound.test 127.0.0.1"] });
  page = await browser.newPage({ viewport: { width: 1200, height: 700 }, locale: "en-GB" });
  page.on("request", (request) => assert.equal(new URL(request.url()).origin, origin));
  page.on("console", (message) => assert.doesNotMatch(message.text(), /Content Security Policy/));
  page.on("pageerror", assert.ifError);
  await states[state](browser);
  await browser.close();
})();
