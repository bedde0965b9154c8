package jobs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// Fields are left out, because the comment of their type or their neighbour often covers them.
func TestPublicNamesHaveDocumentation(t *testing.T) {
	names, err := filepath.Glob("*.go")
	check(t, err)
	files := token.NewFileSet()
	want := func(name *ast.Ident, doc string) {
		if name.IsExported() && doc == "" {
			t.Errorf("%v: %s has no documentation", files.Position(name.Pos()), name)
		}
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, name, nil, parser.ParseComments)
		check(t, err)
		ast.FileExports(file)
		for _, decl := range file.Decls {
			switch decl := decl.(type) {
			case *ast.FuncDecl:
				if decl.Recv == nil || firstName(decl.Recv.List[0].Type).IsExported() {
					want(decl.Name, decl.Doc.Text())
				}
			case *ast.GenDecl:
				for _, spec := range decl.Specs {
					switch spec := spec.(type) {
					case *ast.TypeSpec:
						want(spec.Name, decl.Doc.Text()+spec.Doc.Text())
					case *ast.ValueSpec:
						want(spec.Names[0], decl.Doc.Text()+spec.Doc.Text()+spec.Comment.Text())
					}
				}
			}
		}
	}
}

func firstName(node ast.Node) *ast.Ident {
	for n := range ast.Preorder(node) {
		name, ok := n.(*ast.Ident)
		if ok {
			return name
		}
	}
	return nil
}
