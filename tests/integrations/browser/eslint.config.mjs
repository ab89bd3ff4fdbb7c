// For the page of `fencepost ui` and its tests. The linter is that of the TypeScript client.

import { createRequire } from "node:module";

const require = createRequire(new URL("../../../clients/typescript/", import.meta.url));
const { defineConfig } = require("eslint/config");

export default defineConfig({
  files: ["**/*.{js,mjs,ts}"],
  extends: [require("@eslint/js").configs.recommended, require("typescript-eslint").configs.recommendedTypeChecked],
  languageOptions: {
    parserOptions: {
      project: ["../../../src/cli/commands/ui/page/tsconfig.json", "tsconfig.json"],
      tsconfigRootDir: import.meta.dirname,
    },
  },
  rules: {
    // The type checker knows the globals of browsers and of Node.js.
    "no-undef": "off",
    // The test runner awaits its tests.
    "@typescript-eslint/no-floating-promises": [
      "error",
      { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: "test" }] },
    ],
  },
});
