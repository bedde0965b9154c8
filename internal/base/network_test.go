package base

import (
	"context"
	"io"
	"net"
	"testing"
)

// A server that stops must not wait for a silent name server.
func TestLookupEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	defer func(r *net.Resolver) { net.DefaultResolver = r }(net.DefaultResolver)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		cancel()
		<-t.Context().Done()
		return nil, io.EOF
	}}
	if ips, err := SystemNetwork.LookupHost(ctx, "hub.invalid."); err == nil {
		t.Errorf("the lookup finds %v", ips)
	}
}
