// The rules for the console's JavaScript: ESLint's recommended ones, which find mistakes and leave
// the style alone. NODE_PATH must name the modules that .ci/tools has installed.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  { ignores: ["**/vendor/"] },
  js.configs.recommended,
  {
    languageOptions: { globals: globals.browser },
    // In { key: _, ...others }, the unused name leaves a key out of the others.
    rules: { "no-unused-vars": ["error", { ignoreRestSiblings: true }] },
  },
];
