// The ESLint rules for all TypeScript and JavaScript in the repository. `make lint` runs ESLint in the repository's
// root, so the patterns are relative to the root.
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import globals from "globals";
import typescript from "typescript-eslint";

export default defineConfig(
  {
    files: ["**/*.{js,jsx,mjs,cjs}"],
    extends: [js.configs.recommended],
    // Browser tests run in Node and pass functions to the browser.
    languageOptions: { globals: { ...globals.node, ...globals.browser } },
  },
  {
    files: ["**/*.{ts,tsx,mts,cts}"],
    extends: [js.configs.recommended, typescript.configs.recommended],
  },
  {
    files: ["**/*.{ts,tsx,mts,cts}"],
    ignores: ["**/tests/**"],
    rules: { "@typescript-eslint/explicit-module-boundary-types": "error" },
  },
);
