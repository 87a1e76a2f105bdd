import js from "@eslint/js";

// tsc reports undefined names, and knows the globals of browsers and Node.
export default [js.configs.recommended, { rules: { "no-undef": "off", eqeqeq: "error", "prefer-const": "error" } }];
