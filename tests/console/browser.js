// Drives the console in Chromium. TestBrowser starts the cluster and passes its addresses.
const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { promisify } = require("node:util");
const { chromium } = require("playwright-core");

const [executablePath, clusterJSON] = process.argv.slice(2);
const nodes = JSON.parse(clusterJSON);
const origin = `http://${nodes[0].admin}`;
const markup = `<img src=x onerror="window.injected=1"><script>window.injected=1</script>`;

async function redis(...args) {
  const [host, port] = nodes[0].listen.split(":");
  const env = { ...process.env, REDISCLI_AUTH: "root-secret" };
  const { stdout } = await promisify(execFile)("redis-cli", ["-e", "-h", host, "-p", port, ...args], { env });
  return stdout.trim();
}

// see waits until an element has a text. It never reloads, so it also tests the live updates.
const see = (page, selector, text) => page.locator(selector).filter({ hasText: text }).first().waitFor();

async function logIn(page, user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

async function openPage(browser, problems) {
  const page = await (await browser.newContext()).newPage();
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => /Content Security Policy/i.test(message.text()) && problems.push(message.text()));
  page.on("request", (request) => request.url().startsWith(origin) || problems.push(`request to ${request.url()}`));
  return page;
}

const steps = {
  async "log in"(page) {
    await page.goto(`${origin}/ui/`);
    await logIn(page, "default", "wrong");
    await see(page, ".problem", "password is wrong");
    await logIn(page, "default", "root-secret");
    await see(page, ".verdict", "3 nodes up");
    await page.locator(".chart svg").first().waitFor();
  },

  async "watch a lock pass to a waiter, and break it"(page) {
    const token = await redis("LOCK", "deploy", "first", "600000");
    await page.getByRole("link", { name: "Locks" }).click();
    await page.getByRole("link", { name: "deploy", exact: true }).click();
    await see(page, "#holders tr", token);
    const waiter = redis("LOCK", "deploy", "second", "600000", "WAIT", "600000");
    await see(page, "#queue li", "second");
    await redis("UNLOCK", "deploy", "first");
    await see(page, "#holders tr", await waiter);
    await see(page, "#history tbody tr", "first");
    await page.getByRole("link", { name: "Break…" }).click();
    await page.getByRole("button", { name: "Break the lock" }).click();
    await see(page, "#holders", "The lock is free");
    await see(page, "#history tbody tr", /second.*broken/s);
    await see(page, "#history tbody tr", /first.*released/s);
    assert.equal(await page.locator(".timeline rect.broken").count(), 1);
    await page.getByLabel("As of").fill(token);
    await page.keyboard.press("Enter");
    await see(page, "#holders tr", "first");
  },

  async "read a key as of the past, and follow changes"(page) {
    await redis("KSET", "config/color", "green");
    const then = await redis("TIMESTAMP");
    await redis("KSET", "config/color", "blue");
    await page.goto(`${origin}/ui/keys?asof=${then}`);
    await page.getByRole("link", { name: "config/" }).click();
    await page.getByRole("link", { name: "color" }).click();
    await see(page, "#value pre", "green");
    await page.getByRole("link", { name: "Return to the present" }).click();
    await see(page, "#value pre", "blue");
    await see(page, ".diff .removed", "green");
    await page.goto(`${origin}/ui/keys/changes?prefix=config/`);
    await redis("KSET", "config/size", "large");
    await see(page, "#tail tr", "large");
    await redis("DEL", "config/size");
    await see(page, "#tail tr", "deleted");
    assert.equal(await page.locator("#tail tr", { hasText: "large" }).count(), 1);
  },

  async "show names that contain markup"(page) {
    const name = markup.replaceAll("/", ""); // A slash would start a folder.
    await redis("SET", name, markup);
    await redis("LOCK", name, markup, "600000");
    await redis("SEQNEXT", name);
    const query = `name=${encodeURIComponent(name)}`;
    for (const path of ["keys", `keys/key?${query}`, "locks", `locks/lock?${query}`, `locks/break?${query}`, "sequences"]) {
      await page.goto(`${origin}/ui/${path}`);
      await see(page, "main", name);
      assert.equal(await page.locator("main img, main script").count(), 0, path);
      assert.equal(await page.evaluate(() => window.injected), undefined, path);
    }
  },

  async "fit a narrow screen"(page) {
    await page.setViewportSize({ width: 360, height: 700 });
    for (const path of ["", "locks", "locks/lock?name=deploy", "keys", "keys/key?name=config/color", "sequences", "operations"]) {
      await page.goto(`${origin}/ui/${path}`);
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360, path);
    }
    await redis("LOCK", "narrow", "worker-7.build.example:6f1c2a9e-4b7d-4c1e-9a55-0d3e8f2b7c41", "600000");
    for (const path of ["locks", "locks/lock?name=narrow", "locks/lock?name=deploy"]) {
      await page.goto(`${origin}/ui/${path}`);
      const cut = await page.locator(".scroll, .one-line").evaluateAll((all) => all.filter((e) => e.scrollWidth > e.clientWidth).length);
      assert.equal(cut, 0, path);
    }
    await page.goto(`${origin}/ui/`);
    assert.ok((await page.locator("#nodes tbody tr").first().boundingBox()).y < 700, "the nodes are below the first screen");
    await page.setViewportSize({ width: 1280, height: 720 });
  },

  async "use a limited user"(_, other) {
    await redis("ACL", "SETUSER", "reader", "on", ">reader-secret", "~config/*", "+@read");
    await redis("SET", "secret", "hidden-value");
    await other.goto(`${origin}/ui/keys?prefix=config/`);
    await logIn(other, "reader", "reader-secret");
    await see(other, "#keys", "color");
    for (const path of ["partitions", "keys/key?name=secret", "keys/changes"]) {
      await other.goto(`${origin}/ui/${path}`);
      await see(other, ".problem", "do not have permission");
    }
    await other.goto(`${origin}/ui/sequences`);
    await redis("ACL", "DELUSER", "reader");
    await other.getByRole("button", { name: "Log in" }).waitFor();
  },

  async "drain a node and cancel that"(page) {
    await page.goto(`${origin}/ui/operations`);
    await page.locator("#upgrade tr", { hasText: "n3" }).getByRole("link", { name: "Drain…" }).click();
    await see(page, ".dialog .warn", "while this node is stopped, the cluster has no fault tolerance");
    await page.getByRole("button", { name: "Drain the node" }).click();
    await page.getByRole("link", { name: "Cancel drain…" }).click();
    await see(page, ".dialog button", "Cancel the drain");
    assert.equal(await page.locator(".dialog .warn").count(), 0);
    await page.getByRole("button", { name: "Cancel the drain" }).click();
    await see(page, ".notice", "The drain was cancelled");
    await page.locator("#upgrade tr", { hasText: "n3" }).getByRole("link", { name: "Drain…", exact: true }).waitFor();
  },

  async "kill a node and see it"(page) {
    await page.goto(`${origin}/ui/`);
    await see(page, ".verdict h1", "healthy");
    process.kill(nodes[2].pid, "SIGKILL");
    await see(page, ".verdict", "1 of 3 nodes down: n3");
    await see(page, "#nodes tr", /n3.*down/s);
    await see(page, ".next-step", "Restart n3");
    await see(page, ".legend", "load (degraded)");
    await see(page, ".events li", "n3 stopped responding");
  },

  async "lose the majority"(page, other) {
    process.kill(nodes[1].pid, "SIGKILL");
    await see(page, ".verdict h1", "unavailable");
    await see(page, ".stale-report", "n1 cannot reach a majority");
    await see(page, ".next-step", "Start n2, n3");
    await see(page, ".chart.latency strong", /^(–|\d[\d.]*s)$/);
    assert.equal(await page.locator("#nodes tbody tr:last-child td.number").last().innerText(), "–");
    await other.goto(`${origin}/ui/`);
    await logIn(other, "default", "root-secret");
    await see(other, ".verdict h1", "unavailable");
    await other.goto(`${origin}/ui/keys`);
    await see(other, ".problem", "The cluster cannot serve this now");
    process.kill(nodes[0].pid, "SIGKILL");
    await see(page, "#stale", "This node does not respond");
  },
};

async function main() {
  const browser = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
  try {
    const problems = [];
    const [page, other] = [await openPage(browser, problems), await openPage(browser, problems)];
    for (const [name, step] of Object.entries(steps)) {
      console.log(name);
      await step(page, other).catch(async (error) => {
        console.log(await page.innerText("body"), await other.innerText("body"));
        throw error;
      });
      assert.deepEqual(problems, []);
    }
  } finally {
    await browser.close();
  }
}

main().catch((error) => {
  console.error(error);
  process.exitCode = 1;
});
