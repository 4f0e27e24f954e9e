// See .ci/run for the packages that this needs in NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  { ignores: ["clients/node/dist"] },
  js.configs.recommended,
  { languageOptions: { sourceType: "commonjs", globals: globals.node } },
  { files: ["clients/node/**/*.js", "**/*.mjs"], languageOptions: { sourceType: "module" } },
  { files: ["internal/app/console/static/*.js"], languageOptions: { sourceType: "script", globals: globals.browser } },
  { files: ["tests/console/*.js"], languageOptions: { globals: globals.browser } },
];
