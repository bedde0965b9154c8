package sim

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// While the cluster waits, its status does not ask to start servers that run.
func TestPodsStatusWhileWaiting(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		p.replace(p.nodes[:2]...)
		sleep(20 * time.Second)
		page := httptest.NewRecorder()
		p.nodes[0].life.server.Monitor().Handler().ServeHTTP(page, httptest.NewRequest("GET", "/statusz", nil))
		if text := page.Body.String(); !strings.Contains(text, "no_meta_leader") || strings.Contains(text, "Start the") {
			p.t.Error(text)
		}
	}, func(p *pods) { p.nodes[2].memoryOnly = false })
}
