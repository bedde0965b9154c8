package console

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
	"sync"

	"weir/internal/base"
)

//go:embed static
var embedded embed.FS

// contentTypes are set here, since the machine's own table may say something else.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
	".txt":  "text/plain; charset=utf-8",
}

// staticFiles serves the page. Browsers ask each time whether a file has changed, so that they do
// not keep the page of an older release.
var staticFiles = sync.OnceValue(newStaticFiles)

func newStaticFiles() http.Handler {
	files, err := fs.Sub(embedded, "static")
	base.Assert(err == nil, "embedded files: %v", err)
	tags := map[string]string{}
	err = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := fs.ReadFile(files, name)
		hash := sha256.Sum256(text)
		tags["/"+name] = `"` + hex.EncodeToString(hash[:8]) + `"`
		return err
	})
	base.Assert(err == nil, "embedded files: %v", err)
	serve := http.FileServerFS(files)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := r.URL.Path
		if name == "/" {
			name = "/index.html"
		}
		if tags[name] == "" || contentTypes[path.Ext(name)] == "" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("ETag", tags[name])
		w.Header().Set("Cache-Control", "no-cache")
		w.Header().Set("Content-Type", contentTypes[path.Ext(name)])
		serve.ServeHTTP(w, r)
	})
}
