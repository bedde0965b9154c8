package lint

import (
	"go/ast"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// memberInDocs matches a quoted member of a type or package, or the name of a file.
	memberInDocs = regexp.MustCompile("`([A-Za-z_][A-Za-z0-9_/]*)\\.([A-Za-z_][A-Za-z0-9_]*)(?:\\(\\))?`")
	// pathInDocs matches the quoted path of a Go file, or any quoted path below internal.
	pathInDocs = regexp.MustCompile("`([A-Za-z][A-Za-z0-9_/]*\\.go|internal/[A-Za-z0-9_/.]+)`")
	// identifierInDocs matches a quoted identifier with letters of both cases.
	identifierInDocs = regexp.MustCompile("`((?:[a-z]+[A-Z]|[A-Z][a-z])[A-Za-z0-9]*)`")
)

// isDesignPage reports whether a file describes the design of the source.
func isDesignPage(name string) bool {
	return filepath.Base(name) == "DESIGN.md" || filepath.Base(name) == "ARCHITECTURE.md"
}

// isAboutSource reports whether a file is a page for developers.
func isAboutSource(name string) bool {
	return isDesignPage(name) || strings.Contains(filepath.ToSlash(name), "docs/developers/")
}

// TestDocsNameExistingPaths checks the files and folders that pages for developers quote. A page
// may leave out the beginning of a path, but the folders that it names must be right.
func TestDocsNameExistingPaths(t *testing.T) {
	endings := map[string]bool{}
	walkModules(t, true, func(name string) {
		rel, err := filepath.Rel(root, name)
		if err != nil {
			t.Fatal(err)
		}
		rel = filepath.ToSlash(rel)
		for rest, more := rel, true; more; _, rest, more = strings.Cut(rest, "/") {
			endings[rest] = true
		}
		for dir := path.Dir(rel); dir != "."; dir = path.Dir(dir) {
			endings[dir] = true
		}
	})
	paths := 0
	walk(t, func(name string) {
		if !isAboutSource(name) {
			return
		}
		for _, m := range pathInDocs.FindAllStringSubmatch(readText(t, name), -1) {
			paths++
			if !endings[strings.TrimSuffix(m[1], "/")] {
				t.Errorf("%s: there is no %s", name, m[1])
			}
		}
	})
	if paths < 50 {
		t.Errorf("only %d paths found", paths)
	}
}

// TestDocsNameWhatExists keeps pages about the source true when something is renamed. The
// `Type.member` pairs that they quote must exist, and so must single identifiers in design pages.
func TestDocsNameWhatExists(t *testing.T) {
	identifiers, members, embedded := map[string]bool{}, map[string]bool{}, map[string][]string{}
	for _, f := range sources(t) {
		for _, d := range f.tree.Decls {
			for _, name := range declared(f.tree.Name.Name, d) {
				members[name] = true
			}
		}
		ast.Inspect(f.tree, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				embedded[n.Name.Name] = append(embedded[n.Name.Name], embeds(n)...)
			case *ast.Ident:
				identifiers[n.Name] = true
			}
			return true
		})
	}
	names := 0
	walk(t, func(name string) {
		if !isAboutSource(name) || isPage(name) {
			return
		}
		text := readText(t, name)
		for _, m := range memberInDocs.FindAllStringSubmatch(text, -1) {
			names++
			left, right := m[1], m[2]
			isOption := strings.Contains(right, "_") // such as weir.order_by; no name in Go has an underscore
			if !isOption && !fileEnding.MatchString(right) && isSource(left, members) && !has(path.Base(left), right, members, embedded) {
				t.Errorf("%s: there is no %s.%s", name, left, right)
			}
		}
		for _, m := range identifierInDocs.FindAllStringSubmatch(text, -1) {
			if isDesignPage(name) && !identifiers[m[1]] {
				t.Errorf("%s: there is no %s", name, m[1])
			}
		}
	})
	if names < 50 {
		t.Errorf("only %d names found", names)
	}
}

// fileEnding matches the part of a file's name after the dot.
var fileEnding = regexp.MustCompile(`^(csv|go|html|js|json|md|sh|tmpl|txt)$`)

// isSource reports whether a name is that of a type or package of ours, and not of a configuration
// block, a metric or another project's.
func isSource(name string, members map[string]bool) bool { return members[path.Base(name)+"."] }

// has reports whether a type or package has a member, or a type that it embeds does.
func has(name, member string, members map[string]bool, embedded map[string][]string) bool {
	return members[name+"."+member] || slices.ContainsFunc(embedded[name], func(e string) bool { return members[e+"."+member] })
}

// embeds lists the types that a struct embeds.
func embeds(s *ast.TypeSpec) (names []string) {
	if typ, ok := s.Type.(*ast.StructType); ok {
		for _, f := range typ.Fields.List {
			if len(f.Names) == 0 {
				names = append(names, receiver(f.Type))
			}
		}
	}
	return names
}

// declared lists the names that a declaration adds, as "package.Name" and "Type.member". It also
// lists "package." and "Type.", which mark that the package or type exists.
func declared(pkg string, d ast.Decl) []string {
	names := []string{pkg + "."}
	switch d := d.(type) {
	case *ast.FuncDecl:
		if d.Recv == nil {
			return append(names, pkg+"."+d.Name.Name)
		}
		return append(names, receiver(d.Recv.List[0].Type)+"."+d.Name.Name)
	case *ast.GenDecl:
		for _, s := range d.Specs {
			switch s := s.(type) {
			case *ast.ValueSpec:
				for _, n := range s.Names {
					names = append(names, pkg+"."+n.Name)
				}
			case *ast.TypeSpec:
				names = append(names, pkg+"."+s.Name.Name, s.Name.Name+".")
				names = append(names, fields(s)...)
			}
		}
	}
	return names
}

// fields are a struct's fields or an interface's methods.
func fields(s *ast.TypeSpec) (names []string) {
	var list *ast.FieldList
	switch typ := s.Type.(type) {
	case *ast.StructType:
		list = typ.Fields
	case *ast.InterfaceType:
		list = typ.Methods
	default:
		return nil
	}
	for _, f := range list.List {
		for _, n := range f.Names {
			names = append(names, s.Name.Name+"."+n.Name)
		}
	}
	return names
}

func receiver(e ast.Expr) string {
	for {
		switch x := e.(type) {
		case *ast.StarExpr:
			e = x.X
		case *ast.IndexExpr:
			e = x.X
		case *ast.SelectorExpr:
			return x.Sel.Name
		case *ast.Ident:
			return x.Name
		default:
			return ""
		}
	}
}
