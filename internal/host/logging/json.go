package logging

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"sync"
	"time"
)

// slogLevels maps the levels of lines to the four that programs which read logs know.
var slogLevels = map[string]slog.Level{
	"[FTL] ": slog.LevelError, "[ERR] ": slog.LevelError, "[WRN] ": slog.LevelWarn,
	"[INF] ": slog.LevelInfo, "[DBG] ": slog.LevelDebug, traceLevel: slog.LevelDebug,
}

var hostName = sync.OnceValue(func() string {
	name, _ := os.Hostname() // an empty one is allowed
	return name
})

// object returns a line as JSON, with its line break. A zero time is left out.
func (opts *Options) object(now time.Time, level, message string) []byte {
	server := opts.Server
	if server == "" {
		server = hostName()
	}
	record := slog.NewRecord(now, slogLevels[level], message, 0)
	record.AddAttrs(slog.String("server", server))
	var b bytes.Buffer
	_ = slog.NewJSONHandler(&b, nil).Handle(context.Background(), record) // a buffer does not fail
	return b.Bytes()
}
