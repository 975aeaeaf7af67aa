// Builds the web UI in a temporary directory and fails if the files in dist/ differ from the result.
// The comparison uses the decompressed content, because different versions of zlib compress differently.
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { build } from "vite";

/**
 * @param {string} fresh The directory with the uncompressed files of a new build.
 * @returns {string[]} One message for each file in dist/ that is missing, out of date or left over.
 */
function differences(fresh) {
  const expected = new Map(readdirSync(fresh).map((name) => [`${name}.gz`, readFileSync(join(fresh, name))]));
  const problems = [];
  for (const [name, content] of expected) {
    if (!existsSync(`dist/${name}`)) problems.push(`${name} is missing`);
    else if (!gunzipSync(readFileSync(`dist/${name}`)).equals(content)) problems.push(`${name} is out of date`);
  }
  const leftOver = readdirSync("dist").filter((name) => !expected.has(name));
  return [...problems, ...leftOver.map((name) => `${name} is not part of the build`)];
}

const fresh = mkdtempSync(join(tmpdir(), "swarmer-ui-"));
try {
  await build({ logLevel: "warn", build: { outDir: fresh, emptyOutDir: true } });
  const problems = differences(fresh);
  if (problems.length === 0) {
    console.log("agent/ui/dist matches the source of the web UI.");
  } else {
    for (const problem of problems) console.error(`agent/ui/dist/${problem}.`);
    console.error("Run `make ui` and commit agent/ui/dist.");
    process.exitCode = 1;
  }
} finally {
  rmSync(fresh, { recursive: true });
}
