package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"
)

// TestHeadersHideNoStatement: the header of an if or a switch may produce the value that it tests,
// and nothing else. A reader who skips a condition must not miss a change.
func TestHeadersHideNoStatement(t *testing.T) {
	walkModules(t, true, func(name string) {
		if !strings.HasSuffix(name, ".go") {
			return
		}
		f := parse(t, name)
		for n := range ast.Preorder(f.tree) {
			if hidesStatement(n) {
				t.Errorf("%s: give the statement in this header a line of its own", f.at(n))
			}
		}
	})
}

func TestHidesStatement(t *testing.T) {
	for statement, want := range map[string]bool{
		"if a {}":                             false,
		"if v, err := f(); err != nil {}":     false,
		"if err = f(); err != nil {}":         false,
		"if n := f(); a {} else if n > 0 {}":  false,
		"switch n := f(); { case n > 0: }":    false,
		"if f(); a {}":                        true,
		"if n++; n > 0 {}":                    true,
		"if n += 2; n > 0 {}":                 true,
		"if s.v, err = f(); err != nil {}":    true,
		"if err := remove(); a { log(err) }":  true,
		"switch s.n = f(); { case s.n > 0: }": true,
	} {
		function, err := parser.ParseExpr("func() {" + statement + "}")
		if err != nil {
			t.Fatal(err)
		}
		if got := hidesStatement(function.(*ast.FuncLit).Body.List[0]); got != want {
			t.Errorf("%s: got %v", statement, got)
		}
	}
}

func hidesStatement(n ast.Node) bool {
	switch s := n.(type) {
	case *ast.IfStmt:
		for branch := s; branch != nil; branch, _ = branch.Else.(*ast.IfStmt) {
			if producesFor(s.Init, branch.Cond) {
				return false
			}
		}
		return s.Init != nil
	case *ast.SwitchStmt:
		return s.Init != nil && !producesFor(s.Init, s.Tag) && !producesFor(s.Init, s.Body)
	}
	return false
}

// producesFor reports whether a statement only assigns to variables, and test uses one of them.
func producesFor(statement ast.Stmt, test ast.Node) bool {
	assign, ok := statement.(*ast.AssignStmt)
	if !ok || test == nil || assign.Tok != token.DEFINE && assign.Tok != token.ASSIGN {
		return false
	}
	assigned := map[string]bool{}
	for _, left := range assign.Lhs {
		variable, ok := left.(*ast.Ident)
		if !ok {
			return false
		}
		assigned[variable.Name] = true
	}
	for n := range ast.Preorder(test) {
		if used, ok := n.(*ast.Ident); ok && assigned[used.Name] {
			return true
		}
	}
	return false
}
