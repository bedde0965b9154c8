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
			npm exec --no -- tsc --module node16 --strict --types node --outDir out greet.ts
			node --no-experimental-require-module -e '
				require("weir-jobs").tryJob(require("./out/greet.js").greet, "Ada")
					.then(({ output }) => assert.equal(output, "Hello, Ada"))'`,
		"Jest with ts-jest": `npm exec --no -- jest --runInBand --cacheDirectory cache`,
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
