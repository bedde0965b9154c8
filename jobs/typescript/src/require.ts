// The entry for require. It gives the ES module wherever that can be loaded, so that a program
// which also imports the package has one set of classes. Export conditions cannot make this choice,
// because Node.js, bundlers and tools that trace files each know different ones.

declare const require: (path: string) => unknown;
declare const module: { exports: unknown };

try {
  module.exports = require("./esm/index.js");
} catch {
  // An error that both forms have, such as a missing client, is thrown again here.
  module.exports = require("./index.js");
}
