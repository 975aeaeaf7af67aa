// An operator uses the page of the stack that up/graphs.rs deploys. page.mjs runs these steps.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const MESSAGE = "Rewrite the checkout <img src=x onerror=alert(1)>";

/** The horizontal position at which the graph's legend shows its largest value. */
async function peak(graph) {
  const area = graph.locator(".u-over");
  const { width } = await area.boundingBox();
  let best = { x: 0, value: 0 };
  for (let x = width - 1; x > 0; x -= 4) {
    await area.hover({ position: { x, y: 50 } });
    const value = Number(await graph.locator("li b").innerText());
    if (value > best.value) best = { x, value };
  }
  return best.x;
}

async function takePictures(page, folder) {
  for (const [name, colorScheme, width] of [["phone", "light", 390], ["dark", "dark", 1280], ["light", "light", 1280]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    await page.screenshot({ path: `${folder}/bad-release-${name}.png`, fullPage: true });
  }
}

export async function findBadRelease(page, folder) {
  const loaded = [];
  page.on("request", (request) => loaded.push(request.url()));
  await page.getByRole("link", { name: "Stacks", exact: true }).click();
  await page.getByRole("heading", { name: "1 stack", exact: true }).waitFor();
  assert.deepEqual(loaded.filter((url) => url.endsWith("chart.js")), []);
  const transferred = await page.evaluate(() => performance.getEntriesByType("resource").filter(({ name }) => name.includes("/ui/")).reduce((sum, one) => sum + one.encodedBodySize, 0));
  assert.ok(transferred < 70_000, `the page's files have ${transferred} bytes`);
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await page.getByRole("list", { name: "URLs" }).getByRole("link", { name: "https://shop.example.com" }).waitFor();
  for (const [section, link] of [["Services", "worker"], ["Volumes", "data"], ["Scheduled jobs", "report"]]) {
    await page.getByRole("region", { name: section }).getByRole("link", { name: link }).waitFor();
  }
  const deploys = page.getByRole("region", { name: "Deploys" });
  await deploys.getByRole("row", { name: /^Rewrite the checkout <img.* [0-9a-f]{7} by Anna .*Deploy 2 succeeded.* shop_web: command/ }).waitFor();

  const errors = page.getByRole("figure", { name: "5xx responses per minute" });
  // The longer periods are read once a minute, so the hour must have all requests first.
  await errors.getByText("shop.example.com 25", { exact: true }).waitFor();
  for (const range of ["week", "day", "hour"]) {
    await Promise.all([page.waitForResponse(new RegExp(`range=${range}`)), page.getByRole("button", { name: `Last ${range}` }).click()]);
    await page.getByRole("figure", { name: "Requests per minute" }).getByText("shop.example.com 65", { exact: true }).waitFor();
    await errors.getByText("shop.example.com 25", { exact: true }).waitFor();
  }
  await page.getByRole("list", { name: "Marked in the graphs" }).getByText(`Deploy 2 succeeded: ${MESSAGE}`).waitFor();
  await page.getByRole("figure", { name: "Memory" }).getByText(/shop_worker 29 MiB|shop_worker 3\d MiB/).waitFor();
  const logs = page.getByRole("region", { name: "Logs" });
  for (const line of [/worker w1 working$/, /w1 100%$/, /w1 bytes \uFFFD$/, /db s1 ready for connections$/]) await logs.getByText(line).waitFor();
  assert.match(await logs.locator("pre").innerText(), / w1 0{2000}\n/);
  // A refresh would redraw the graph during the search for its peak, and a hidden page is not refreshed.
  await page.evaluate(() => Object.defineProperty(document, "hidden", { value: true, configurable: true }));
  await takePictures(page, folder);

  await errors.locator(".u-over").click({ position: { x: await peak(errors), y: 50 } });
  await page.evaluate(() => delete document.hidden);
  await logs.getByRole("button", { name: "Follow", pressed: false }).waitFor();
  await logs.getByLabel("Search the log").fill("<B>500");
  await logs.getByText(/web s1 checkout <b>500<\/b>$/).first().waitFor();
  // The whole story has both kinds of lines, in their order.
  await logs.getByLabel("From").fill("2020-01-01T00:00");
  await logs.getByLabel("To", { exact: true }).fill("2100-01-01T00:00");
  await logs.getByLabel("Search the log").fill("checkout");
  await logs.locator("pre > div").nth(64).waitFor();
  const [download] = await Promise.all([page.waitForEvent("download"), logs.getByRole("button", { name: "Download" }).click()]);
  const statuses = readFileSync(await download.path(), "utf8").trim().split("\n").map((line) => /^\S+Z shop_web s1 checkout <b>(\d+)/.exec(line)?.[1]);
  assert.deepEqual(statuses, [...Array(40).fill("200"), ...Array(25).fill("500")]);
  await logs.getByLabel("To", { exact: true }).fill("2020-01-02T00:00");
  await logs.getByText("There are no lines of this period").waitFor();

  await deploys.getByRole("button", { name: "Roll back to deploy 1" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Roll back to deploy 1" }).click();
  await deploys.getByRole("row", { name: /Open the shop.*Deploy 3 succeeded/ }).waitFor();
}

/** The label swarmer.port names a port on which shop_web does not listen. */
export async function findDeadUrl(page) {
  await page.getByRole("link", { name: "Nodes", exact: true }).click();
  await page.getByRole("link", { name: "w1", exact: true }).click();
  await page.getByRole("row", { name: /shop_worker .*running/ }).waitFor();
  await page.getByRole("link", { name: "Stacks", exact: true }).click();
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await page.getByRole("list", { name: "URLs" }).getByRole("img", { name: "failing" }).waitFor();
}

export async function backUp(page) {
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await page.getByRole("button", { name: "Back up now" }).click();
  await page.getByText("Backed up shop_data.").waitFor();
  await page.getByRole("region", { name: "Volumes" }).getByRole("link", { name: "data" }).click();
  const backups = page.getByRole("button", { name: "Restore…" });
  await backups.first().waitFor();
  const before = await backups.count();
  await page.getByRole("button", { name: "Back up now" }).click();
  await page.getByText("Backed up shop_data.").waitFor();
  assert.equal(await backups.count(), before + 1);
}

export async function restore(page) {
  await page.getByRole("link", { name: "Volumes", exact: true }).click();
  await page.getByRole("link", { name: "shop_data" }).click();
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Restore as…" }).first().click();
  await dialog.getByLabel("Name of the new volume").fill("shop_data");
  await dialog.getByRole("button", { name: "Restore into a new volume" }).click();
  await dialog.getByRole("alert").getByText("pinned").waitFor();
  await dialog.getByLabel("Name of the new volume").fill("shop_data_restored");
  await dialog.getByRole("button", { name: "Restore into a new volume" }).click();
  await page.getByText("shop_data_restored is on s1").waitFor();
  await page.getByRole("button", { name: "Restore…" }).first().click();
  await dialog.getByText("Everything written since then is set aside, and is no longer in: shop_data.").waitFor();
  await dialog.getByText("These services restart if they are running, and otherwise stay stopped: shop_db.").waitFor();
  await dialog.getByRole("button", { name: "Restore shop_data" }).click();
  await page.getByText(/Restored shop_data on s1.*--undo/).waitFor();
}
