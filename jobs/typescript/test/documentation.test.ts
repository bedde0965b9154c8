import assert from "node:assert/strict";
import { test } from "node:test";
import ts from "typescript";

test("each public name has documentation, and so has each of its members", () => {
  const index = "src/index.ts";
  const program = ts.createProgram([index], { module: ts.ModuleKind.NodeNext, types: [] });
  const checker = program.getTypeChecker();
  const module = checker.getSymbolAtLocation(program.getSourceFile(index) ?? assert.fail());
  const names = new Map<string, ts.Symbol>();
  for (const alias of checker.getExportsOfModule(module ?? assert.fail())) {
    const symbol = checker.getAliasedSymbol(alias);
    names.set(symbol.name, symbol);
    const types = [checker.getDeclaredTypeOfSymbol(symbol), checker.getTypeOfSymbol(symbol)];
    for (const member of types.flatMap((type) => type.getProperties())) {
      const declaration = member.valueDeclaration;
      if (!declaration || program.isSourceFileDefaultLibrary(declaration.getSourceFile())) continue;
      const others = ts.ModifierFlags.Private | ts.ModifierFlags.Override;
      if (ts.getCombinedModifierFlags(declaration) & others) continue;
      // The empty kind is no name, and the comment on Handlers describes it.
      if (member.name) names.set(`${symbol.name}.${member.name}`, member);
    }
  }
  assert.ok(names.has("Queue.declare") && names.has("AddOptions.tenant"));
  const bare = [...names].filter(([, symbol]) => !symbol.getDocumentationComment(checker).length);
  assert.deepEqual(
    bare.map(([name]) => name),
    [],
  );
});
