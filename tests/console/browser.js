// Drives the console in Chromium. TestBrowser starts the cluster and passes its addresses.
const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { readdir, rm } = require("node:fs/promises");
const { promisify } = require("node:util");
const { chromium } = require("playwright-core");

const [executablePath, clusterJSON] = process.argv.slice(2);
const nodes = JSON.parse(clusterJSON);
const origin = `http://${nodes[0].admin}`;
const stem = "kahuna-prod-eu-west-"; // of the nodes' names
const markup = `<img src=x onerror="window.injected=1"><script>window.injected=1</script>`;

async function redis(...args) {
  const [host, port] = nodes[0].listen.split(":");
  const env = { ...process.env, REDISCLI_AUTH: "root-secret" };
  const { stdout } = await promisify(execFile)("redis-cli", ["-e", "-h", host, "-p", port, ...args], { env });
  return stdout.trim();
}

// see waits until an element has a text. It never reloads, so it also tests the live updates.
const see = (page, selector, text) => page.locator(selector).filter({ hasText: text }).first().waitFor();

// lua runs a command whose arguments are Lua expressions, which can have any bytes.
const lua = (args) => redis("EVAL", `return redis.call(${args})`, "0");

const visit = (page, path) => page.goto(`${origin}/ui/${path}`);

// fetches waits until the page has fetched itself a number of times.
async function fetches(page, count) {
  for (let i = 0; i < count; i++) await page.waitForResponse((response) => response.request().resourceType() === "fetch");
}

// submit fills in a field and waits for the page that its form opens.
async function submit(page, label, text) {
  await page.getByLabel(label, { exact: true }).fill(text);
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
}

/**
 * Returns the time of a cluster timestamp as the console prints it.
 * @param {import("playwright-core").Page} page
 * @param {string} timestamp
 * @returns {Promise<string>}
 */
async function printedTime(page, timestamp) {
  await visit(page, `keys?asof=${timestamp}`);
  return (await page.locator(".notice.past strong").innerText()).replace(" UTC", "");
}

/**
 * Returns the text of the elements that are wider than their boxes.
 * @param {import("playwright-core").Page} page
 * @returns {Promise<string[]>}
 */
const overflowing = (page) =>
  page.locator(".scroll, .wrapped, .lanes > span, td").evaluateAll((all) => all.filter((e) => e.scrollWidth > e.clientWidth + 1).map((e) => e.innerText));

async function logIn(page, user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

async function openPage(browser, problems) {
  const context = await browser.newContext();
  context.setDefaultTimeout(120_000);
  // The pages update more often than they would, which shortens the test.
  await context.addInitScript(() => {
    const schedule = window.setTimeout;
    window.setTimeout = (callback, delay) => schedule(callback, Math.min(delay, 300));
  });
  const page = await context.newPage();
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
    await see(page, ".notice", "The lock was broken");
    await page.reload();
    assert.equal(await page.getByText("The lock was broken").count(), 0);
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

  async "see how long a hold has lasted"(page) {
    await redis("LOCK", "hung", "sleeper", "600000");
    await visit(page, "locks?q=hung");
    await see(page, '#locks [data-label="Held for"]', /^[\d.]+s$/);
    const token = await redis("LOCK", "hung", "sleeper", "600000"); // This extends the hold.
    await visit(page, `locks/lock?name=hung&asof=${Number(token) + 700 * 4096}`);
    await see(page, '#holders [data-label="Held for"]', "700ms");
  },

  async "see updates, or why there are none"(page) {
    await redis("SET", "live/a", "first");
    await visit(page, "keys?prefix=live/");
    await redis("SET", "live/b", "first");
    await page.getByRole("link", { name: "b", exact: true }).click();
    await see(page, "#value pre", "first");
    await redis("SET", "live/b", "second");
    await see(page, "#value pre", "second");

    await page.locator("#value pre").selectText();
    await see(page, "#stale:visible", "paused while text is selected");
    await page.evaluate(() => getSelection().removeAllRanges());
    await page.locator("#stale").waitFor({ state: "hidden" });
    await page.getByRole("button", { name: "Pause updates" }).click();
    await see(page, "#stale:visible", "Updates are paused");
    await redis("SET", "live/b", "third");
    await page.getByRole("button", { name: "Pause updates" }).click();
    await see(page, "#value pre", "third");

    await page.route("**/ui/keys/key?*", (route) => route.fulfill({ status: 502, body: "Bad Gateway" }));
    await see(page, "#other-nodes:visible", "console of another node");
    await page.unrouteAll();
    await page.locator("#stale").waitFor({ state: "hidden" });

    await submit(page, "As of", "-1ms");
    await see(page, "footer", "does not update itself");
    await submit(page, "As of", "now");
    await see(page, "footer", "Updated at");

    const lease = await redis("LEASE", "GRANT", "600000");
    await visit(page, `locks/lease?id=${lease}`);
    await redis("LEASE", "REVOKE", lease);
    await see(page, ".problem", "The lease has ended");
  },

  async "watch the rate of a sequence"(page) {
    await redis("SEQCREATE", "altered", "MAX", "1000000000000");
    await visit(page, "sequences?q=altered");
    await see(page, '[data-label="Values/s"]', /^0$/);
    await redis("SEQALTER", "altered", "MAX", "500");
    await see(page, '[data-label="Remaining"]', /^500$/);
    assert.match(await page.locator('[data-label="Values/s"]').innerText(), /^(0|measuring)$/);
    await see(page, '[data-label="Values/s"]', /^0$/);
    await redis("SEQSET", "altered", "400");
    await see(page, '[data-label="Values/s"]', /^(?!0$)/);
    assert.equal(await page.locator('[data-label="Values/s"]').innerText(), "measuring");
  },

  async "compare values, and read them in full"(page) {
    const numbers = (last) => JSON.stringify([...Array.from({ length: 1200 }, (_, i) => [i + 1000]), last]);
    await redis("SET", "numbers", numbers(1));
    await redis("SET", "numbers", numbers(2));
    await visit(page, "keys/key?name=numbers");
    await see(page, ".removed mark", "1");
    await see(page, ".added mark", "2");

    await redis("HSET", "typed", "a", "b");
    await redis("SET", "typed", "a: b");
    await visit(page, "keys/key?name=typed");
    await see(page, ".version", "from hash to string");

    await redis("RPUSH", "lines", ...Array.from({ length: 100 }, (_, i) => `line-${i}`));
    await redis("RPUSH", "lines", "later");
    await visit(page, "keys/key?name=lines");
    await page.getByRole("link", { name: "Compare in full" }).click();
    await see(page, ".diff .added", "line-0");
    await see(page, ".version:only-of-type .added", "line-99");

    await redis("CONFIG", "SET", "slowlog-log-slower-than", "0");
    await redis("HSET", "wide", "a".repeat(120), `${"x".repeat(5000)}the-end`, "last-field", "v");
    await redis("CONFIG", "SET", "slowlog-log-slower-than", "10000000");
    await visit(page, "keys/key?name=wide");
    await see(page, "#value td", "the-end");
    await visit(page, "operations");
    await see(page, "#slow td", "last-field");
  },

  async "find a deleted key and earlier changes"(page) {
    const before = await redis("TIMESTAMP");
    await redis("SET", "past/deleted", "old-value", "EX", "100");
    await redis("DEL", "past/deleted");
    await visit(page, "keys");
    await submit(page, "Name contains", "past/deleted");
    await page.getByRole("link", { name: "Show the history of the key" }).click();
    await see(page, ".version .tag", /^deleted$/);
    await page.getByRole("link", { name: "View as of this revision" }).last().click();
    await see(page, "#value", /expires in 1m (39|40)s/);

    await visit(page, "keys/changes?prefix=past/");
    await redis("SET", "past/brief", "v", "PX", "50");
    await see(page, "#tail .tag", /^expired$/);
    await page.locator("#tail").getByRole("link", { name: "past/brief" }).first().click();
    await see(page, ".version .tag", /^expired$/);
    await page.goBack();
    assert.match(page.url(), /follow=\d+/);
    await see(page, "#tail .tag", /^expired$/);
    await submit(page, "Since", before);
    await see(page, ".notice.past", "changes after");
    await see(page, ".tail tr", "old-value");

    await visit(page, "keys/changes?prefix=many/");
    await redis("MSET", ...Array.from({ length: 260 }, (_, i) => [`many/${i}`, "v"]).flat());
    await page.getByRole("link", { name: "Read the skipped ones" }).click();
    await see(page, ".notice.past", "changes after");
    assert.equal(await page.locator(".tail tbody tr").count(), 60);
  },

  async "see each event at its own time"(page) {
    await redis("SET", "timed", "10");
    await redis("SET", "timed", "20", "EX", "3600");
    const [, written] = (await redis("KHISTORY", "timed")).split("\n");
    const time = await printedTime(page, written);
    await redis("EXPIRE", "timed", "7200");
    await redis("SET", "timed", "20");
    await visit(page, "keys/key?name=timed");
    const second = page.locator(".version", { hasText: "Revision 2" });
    assert.equal(await second.locator("h3 .muted").innerText(), time);
    await second.getByRole("link", { name: "View as of this revision" }).click();
    await see(page, ".version", /Revision 2.*You are viewing this revision/s);
    assert.equal(await page.getByLabel("As of").inputValue(), time);
    await submit(page, "As of", `${time} UTC`);
    await see(page, ".notice.past", time);
    await see(page, "#value pre", "20");

    await visit(page, "keys/changes?prefix=timed&since=-1h");
    assert.deepEqual(await page.locator('[data-label="Value"]').allInnerTexts(), ["20", "expiry time changed", "20", "10"]);
    const start = await page.locator(".notice.past strong").innerText();
    await fetches(page, 2);
    assert.equal(await page.locator(".notice.past strong").innerText(), start);
  },

  async "go from an instance to its lease and its lock"(page) {
    await redis("-r", "60", "LEASE", "GRANT", "600000");
    const lease = await redis("LEASE", "GRANT", "600000");
    await redis("KSET", "service/web-7", "up", "LEASE", lease);
    await redis("LOCK", "web-leader", "web-7", "0", "LEASE", lease);
    await visit(page, "keys?prefix=service/");
    assert.equal(await page.getByRole("link", { name: "with its lease" }).getAttribute("href"), `/ui/locks/lease?id=${lease}`);
    await page.getByRole("link", { name: "web-7" }).click();
    await page.getByRole("link", { name: `lease ${lease}` }).click();
    await page.getByRole("link", { name: "web-leader" }).click();
    await page.getByRole("link", { name: "with its lease" }).click();
    await page.getByRole("link", { name: "Leases" }).click();
    await submit(page, "Name contains", "service/web ");
    assert.deepEqual(await page.locator("#leases tbody th").allInnerTexts(), [lease]);
    assert.doesNotMatch(await page.innerText("#leases"), /\d\d:\d\d/, "the time of a grant is not stored");
    await page.getByRole("link", { name: "service/web-7" }).click();
    await see(page, "#value pre", "up");
  },

  async "find a deletion by a part of the name"(page) {
    await redis("SET", "flags/beta", "on");
    await redis("DEL", "flags/beta");
    await visit(page, "keys?q=beta");
    await page.getByRole("link", { name: "changes of the last hour" }).click();
    await see(page, ".tail tr", /flags\/beta.*deleted/s);
    await submit(page, "Name contains", "gamma");
    await see(page, ".empty:visible", /no later changes in database 0 to names that contain gamma|No match so far/);
  },

  async "see a stale mark after three missed updates"(page) {
    // This context has a virtual clock, and timers that are not shortened.
    const context = await page.context().browser().newContext({ storageState: await page.context().storageState() });
    const frozen = await context.newPage();
    await frozen.clock.install({ time: 0 });
    await frozen.clock.pauseAt(3_600_000);
    await visit(frozen, "");
    await frozen.route(`${origin}/ui/`, () => {}); // The request gets no response.
    const interval = Number(await frozen.locator("#live").getAttribute("data-refresh"));
    await frozen.clock.runFor(2 * interval);
    assert.equal(await frozen.locator("#stale").isVisible(), false);
    await frozen.clock.runFor(interval);
    assert.equal(await frozen.locator("body.stale #stale").isVisible(), true);
    await context.close();
  },

  async "read what breaking a lock would do now"(page) {
    const token = await redis("LOCK", "readers", "a", "600000", "SHARED");
    await redis("LOCK", "readers", "b", "600000", "SHARED");
    await visit(page, `locks/break?name=readers&owner=a&token=${token}`);
    await see(page, ".dialog", "stays held by 1 other holder");
    await redis("UNLOCK", "readers", "b");
    await see(page, ".dialog", "becomes free");
    const waiter = redis("LOCK", "readers", "c", "600000", "WAIT", "600000");
    await see(page, ".dialog", "The next waiter acquires the lock");
    await redis("UNLOCK", "readers", "a");
    await waiter;
    await see(page, ".dialog", "nothing to break");
    assert.equal(await page.locator(".dialog button").count(), 0);
  },

  async "keep the login after a failed attempt"(page) {
    await visit(page, "login");
    await logIn(page, "default", "wrong");
    await see(page, "main > :first-child", "password is wrong");
    await visit(page, "keys");
    await see(page, "h1", "Keys");
  },

  async "find a change in a long line, and page through it"(page) {
    for (const digit of [1, 2]) await lua(`"SET", "long", "[" .. ("[0],"):rep(25000) .. "${digit}" .. (",[0]"):rep(25000) .. "]"`);
    await visit(page, "keys/key?name=long&large=1");
    await see(page, ".added mark", "2");
    assert.ok((await page.locator(".diff").evaluate((diff) => diff.scrollHeight)) < 300);
    await page.getByRole("link", { name: "Next page" }).click();
    await see(page, "#value", "bytes 32,769 to 65,536 of 200,003 bytes");
    await page.getByRole("link", { name: "Previous page" }).click();
    await see(page, "#value", "bytes 1 to 32,768");
  },

  async "show text as text, and find binary names"(page) {
    const text = "全角\u3000空白 می\u200cروم 👩\u200d💻 שלום\u200f a\u00a0b";
    await redis("SET", "text", text);
    await visit(page, "keys/key?name=text");
    assert.equal(await page.locator("#value pre").textContent(), text);

    await lua(String.raw`"MSET", "bin\0\255\t\n:\\x41", "old", "bin\0\255\t\n:other", "v", "bin-plain", "v", "C:\\temp", "v"`);
    const then = await redis("TIMESTAMP");
    await lua(String.raw`"SET", "bin\0\255\t\n:\\x41", "new"`);
    await visit(page, "keys");
    for (const [search, rows] of [[String.raw`C:\temp`, 1], [String.raw`bin\x00`, 2], [String.raw`\xff\t\n:\x41`, 1]]) {
      await submit(page, "Name contains", search);
      assert.equal(await page.locator("#keys tbody tr").count(), rows, search);
    }
    await page.locator("#keys a").click();
    await see(page, "#value pre", "new");
    await submit(page, "As of", then);
    await see(page, "#value pre", "old");
    await page.locator(".path a").last().click();
    await see(page, "#keys", "other");
    await submit(page, "As of", "now");
    assert.equal(await page.locator("#keys tbody tr").count(), 2);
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
    await redis("BACKUP", "NOW");
    await see(page, '#backups [data-label="State"]', "written");
    await redis("LOCK", "narrow", "worker-7.build.example:6f1c2a9e-4b7d-4c1e-9a55-0d3e8f2b7c41", "600000");
    const waiter = redis("LOCK", "narrow", "worker-8.build.example:6f1c2a9e-4b7d-4c1e-9a55", "600000", "WAIT", "600000");
    await visit(page, "locks/lock?name=narrow");
    await see(page, "#queue li", "worker-8");
    const gap = await page.locator("#queue li").evaluate((li) => li.querySelector(".muted").getBoundingClientRect().left - li.querySelector(".name").getBoundingClientRect().right);
    assert.ok(gap >= 8, "the waiter's name touches its waiting time");
    for (const width of [1280, 360]) {
      await page.setViewportSize({ width, height: 700 });
      for (const path of ["", "locks", "locks/lock?name=narrow", "locks/lock?name=deploy", "locks/leases", "sequences", "operations", "partitions", "keys/changes?since=0"]) {
        await visit(page, path);
        assert.deepEqual(await overflowing(page), [], `${path} at ${width}`);
      }
    }
    const columns = await page.locator("td:visible").evaluateAll((all) => new Set(all.map((td) => td.getBoundingClientRect().left)).size);
    assert.equal(columns, 2, "the cells of stacked rows are out of line");
    await redis("LOCKBREAK", "narrow");
    await waiter;
    await page.goto(`${origin}/ui/`);
    assert.ok((await page.locator("#nodes tbody tr").first().boundingBox()).y < 700, "the nodes are below the first screen");
    await page.setViewportSize({ width: 1280, height: 720 });
  },

  async "see that the file of a backup is gone"(page) {
    for (const name of await readdir(nodes[0].backups)) await rm(`${nodes[0].backups}/${name}`, { recursive: true });
    const writer = /-n(\d)$/m.exec(await redis("BACKUP", "LIST"))[1];
    const tab = await page.context().newPage();
    await tab.goto(`http://${nodes[writer - 1].admin}/ui/login?next=/ui/operations`);
    await logIn(tab, "default", "root-secret");
    await see(tab, '#backups [data-label="State"]', "file missing");
    await tab.close();
  },

  async "use a limited user"(_, other) {
    await redis("ACL", "SETUSER", "reader", "on", ">reader-secret", "~config/*", "+@read", "+snapshot|list", "+slowlog|get");
    await redis("SET", "secret", "hidden-value");
    await redis("LOCK", "config/leader", "someone", "0", "LEASE", await redis("LEASE", "GRANT", "600000"));
    await redis("SEQNEXT", "config/ids");
    await redis("EVAL", "for i = 1, 501 do redis.call('SEQNEXT', 'secret-' .. i) end", "0");
    await visit(other, "keys");
    await logIn(other, "reader", "reader-secret");
    await see(other, "#keys", /^\s*Name.*\scolor/s);
    await see(other, "#scope", "config/*");
    await redis("ACL", "LOG", "RESET");
    await redis("CONFIG", "RESETSTAT");
    for (const path of ["partitions", "keys/key?name=secret", "keys/changes?prefix=s"]) {
      await visit(other, path);
      await see(other, ".problem", "do not have permission");
    }
    await visit(other, "locks/leases");
    await see(other, "main", "Only your own leases");
    await visit(other, "locks");
    await other.getByRole("link", { name: "with its lease" }).click();
    await see(other, ".problem", "The lease belongs to another user");
    await visit(other, "operations");
    await see(other, "#holds", "Only your own holds");
    await see(other, "#slow", "Only a user who may read all names");
    await fetches(other, 2);
    assert.equal(await redis("ACL", "LOG"), "");
    assert.doesNotMatch(await redis("INFO", "errorstats"), /NOPERM/);
    await visit(other, "sequences");
    await see(other, "main", /config\/ids|No match so far/);
    assert.doesNotMatch(await other.innerText("main"), /secret/);
    await redis("ACL", "DELUSER", "reader");
    await see(other, ".dialog", "Your login has ended, because the user was disabled or deleted");
  },

  async "log out in a tab from an earlier login"(_, other) {
    await logIn(other, "default", "root-secret");
    await other.getByRole("button", { name: "Log out" }).waitFor();
    const [past, live] = [await other.context().newPage(), await other.context().newPage()];
    await visit(past, "keys?asof=-1ms");
    await visit(live, "keys");
    await redis("ACL", "SETUSER", "second", "on", ">second-secret", "~*", "+@read");
    await visit(other, "login");
    await logIn(other, "second", "second-secret");
    await see(live, ".who", "second");
    await past.getByRole("button", { name: "Log out" }).click();
    await past.getByRole("button", { name: "Log in" }).waitFor();
    await live.getByRole("button", { name: "Log in" }).waitFor();
    await Promise.all([past.close(), live.close(), other.goto("about:blank")]);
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
    await page.route(`${origin}/ui/`, (route) => route.abort());
    await see(page, "#other-nodes:visible", `n2 ${nodes[1].listen}`);
    assert.match(await page.locator(".verdict h1").evaluate((h1) => getComputedStyle(h1, "::before").content), /Was/);
    await page.unrouteAll();
    process.kill(nodes[2].pid, "SIGKILL");
    await see(page, ".verdict", `1 of 3 nodes down: ${stem}n3`);
    await see(page, "#nodes tr", /n3.*down/s);
    await see(page, ".next-step", `Restart ${stem}n3`);
    await see(page, ".legend", "load (degraded)");
    await see(page, ".events li", "n3 stopped responding");
    assert.doesNotMatch(await page.locator("#other-nodes").textContent(), /-n3/);
  },

  async "try to drain a node that the cluster needs"(page) {
    await visit(page, "operations");
    await page.locator("#upgrade tr", { hasText: `${stem}n2` }).getByRole("link", { name: "Drain…" }).click();
    await see(page, ".dialog .warn", "Stopping this node stops the cluster");
    await page.getByRole("button", { name: "Drain the node" }).click();
    await see(page, "main > :first-child", "cannot drain");
    await visit(page, "");
  },

  async "lose the majority"(page, other) {
    process.kill(nodes[1].pid, "SIGKILL");
    await see(page, ".verdict h1", "unavailable");
    await see(page, ".stale-report", "n1 cannot reach a majority");
    await see(page, ".next-step", `Start ${stem}n2, ${stem}n3`);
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
  process.exit(1); // A command that still waits for a lock would keep the process running.
});
