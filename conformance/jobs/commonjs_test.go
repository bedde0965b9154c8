package jobs

import "testing"

// TestPackageInCommonJS installs the built package in a project that does not use ES modules.
func TestPackageInCommonJS(t *testing.T) {
	t.Parallel()
	typeScript.driver(t) // builds the package
	dir := t.TempDir()
	if err := shell(t.Context(), dir, `
		cp "$CHECKOUT"/conformance/jobs/commonjs/*.* .
		export npm_config_prefer_offline=true npm_config_ignore_scripts=true npm_config_audit=false
		npm ci
		npm install "$BUILT"/dist/weir-jobs-*.tgz`); err != nil {
		t.Fatal(err)
	}
	for name, script := range map[string]string{
		// Without the flag, newer releases of Node.js would also load an ES module.
		"tsc and require": `
			npm exec --no -- tsc --ignoreConfig --module node16 --strict --types node --outDir out greet.ts
			node --no-experimental-require-module -e '
				require("weir-jobs").tryJob(require("./out/greet.js").greet, "Ada")
					.then(({ output }) => assert.equal(output, "Hello, Ada"))'`,
		"Jest with ts-jest": `npm exec --no -- jest --runInBand --cacheDirectory cache`,
		// A bundle that is an ES module has no require, with which CommonJS would load the client.
		"one set of classes in Node.js and in a bundle": `
			echo 'module.exports = require("weir-jobs").PermanentError' >required.cjs
			echo 'import assert from "node:assert"
				import { PermanentError } from "weir-jobs"
				import required from "./required.cjs"
				assert.equal(required, PermanentError)' >both.mjs
			node both.mjs
			# With conditions of its own, esbuild drops the condition "module".
			for conditions in "" --conditions=production; do
				for format in esm:mjs cjs:cjs; do
					npm exec --no -- esbuild both.mjs --bundle --platform=node '--external:@nats-io/*' \
						$conditions --format=${format%:*} --outfile=bundle.${format#*:}
					node bundle.${format#*:}
				done
			done`,
		"errors of the other form": `
			node --no-experimental-require-module -e '
				const { PermanentError, PutOffError, RetryError } = require("weir-jobs")
				import("weir-jobs").then(async (imported) => {
					assert.notEqual(imported.PermanentError, PermanentError)
					for (const [error, want] of [
						[new PermanentError(), "given_up 0"],
						[new RetryError(7), "retry 7"],
						[new PutOffError(9), "put_off 9"],
					]) {
						const { end, delay } = await imported.tryJob(() => Promise.reject(error), {})
						assert.equal(end + " " + delay, want)
					}
				})'`,
		// A deployment that traces imports has only the files that a bundler would take.
		"import loads the ES module": `
			node --no-experimental-detect-module --input-type=module -e 'import "weir-jobs"
				import assert from "node:assert"
				assert.match(import.meta.resolve("weir-jobs"), /lib.esm.index/)'`,
		"no tests in the package": `
			tar -tf "$BUILT"/dist/weir-jobs-*.tgz >files
			grep -x package/lib/index.js files
			! grep -E '/test/|\.test\.' files`,
	} {
		t.Run(name, func(t *testing.T) {
			if err := shell(t.Context(), dir, script); err != nil {
				t.Fatal(err)
			}
		})
	}
}
