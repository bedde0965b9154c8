package monitor

import (
	"bufio"
	"io"
	"net/http"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
)

func TestScraperKeepsItsConnection(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		address := virtualtest.FreeAddresses(t, 1)[0]
		m := New(Source{Server: func() *Varz { return new(Varz) }}, Options{Logger: base.NopLogger{}, Clock: base.SystemClock})
		listener := NewListener(m, virtualtest.Host(t), base.NopLogger{})
		if err := listener.Start(address, nil); err != nil {
			t.Fatal(err)
		}
		defer listener.Stop()
		conn := virtualtest.Dial(t, address)
		answers := bufio.NewReader(conn)
		for range 2 {
			if _, err := io.WriteString(conn, "HEAD /varz HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			if _, err := http.ReadResponse(answers, &http.Request{Method: http.MethodHead}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
	})
}
