"use strict";

const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
    js.configs.recommended,
    {
        languageOptions: { ecmaVersion: "latest", sourceType: "commonjs", globals: globals.node },
        rules: {
            "curly": "error",
            "eqeqeq": "error",
            "indent": ["error", 4],
            "max-len": ["error", 100],
            "max-lines": ["error", 600],
            "max-lines-per-function": ["error", 80],
            "no-shadow": "error",
            "no-var": "error",
            "prefer-const": "error",
            "quotes": ["error", "double"],
            "semi": "error",
            "strict": "error",
        },
    },
    { files: ["**/*.mjs"], languageOptions: { sourceType: "module" } },
];
