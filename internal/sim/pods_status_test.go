package sim

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
)

// While the cluster waits, its status does not ask to start servers that run.
func TestPodsStatusWhileWaiting(t *testing.T) {
	for _, c := range []struct {
		name, path, untrue string
		survivor           func(*pods)
	}{
		{"allows files", "/statusz", "Start the", func(p *pods) { p.nodes[2].memoryOnly = false }},
		{"last release", "/problemz", "first start", func(p *pods) { p.nodes[2].protocol = base.Protocol - 1 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			playPods(t, 3, func(p *pods) {
				p.replace(p.nodes[:2]...)
				sleep(20 * time.Second)
				page := httptest.NewRecorder()
				p.nodes[0].life.server.Monitor().Handler().ServeHTTP(page, httptest.NewRequest("GET", c.path, nil))
				if text := page.Body.String(); !strings.Contains(text, "no_meta_leader") || strings.Contains(text, c.untrue) {
					p.t.Error(text)
				}
			}, c.survivor)
		})
	}
}
