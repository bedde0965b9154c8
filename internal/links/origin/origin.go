// Package origin compares the origins of web pages, which browsers send in the header Origin. An
// origin is a scheme, a host and a port.
package origin

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
)

// IsListed reports whether the origin of a page is in a list.
func IsListed(page string, list []*url.URL) bool {
	u, err := url.ParseRequestURI(page)
	return err == nil && slices.ContainsFunc(list, func(o *url.URL) bool { return Equal(o, u) })
}

// IsOwn reports whether a page is from the host that its request names. An unencrypted request may
// be from an https page, because a proxy in front may encrypt.
func IsOwn(page, host string, encrypted bool) bool {
	own := []*url.URL{{Scheme: "https", Host: host}}
	if !encrypted {
		own = append(own, &url.URL{Scheme: "http", Host: host})
	}
	return IsListed(page, own)
}

// Equal reports whether two URLs have the same origin.
func Equal(a, b *url.URL) bool {
	return strings.EqualFold(a.Scheme, b.Scheme) && strings.EqualFold(a.Hostname(), b.Hostname()) && port(a) == port(b)
}

func port(u *url.URL) string {
	if u.Port() == "" && strings.EqualFold(u.Scheme, "https") {
		return "443"
	}
	return cmp.Or(u.Port(), "80")
}
