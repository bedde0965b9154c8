package monitor

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"weir/internal/links/origin"
)

// admit decides whether a request may read the port, and tells the browser if the page of another
// origin may. The port asks for no login, so a browser that can reach it must not lend that reach
// to every page that it shows. Programs other than browsers always pass.
func (m *Monitor) admit(answer http.Header, r *http.Request) error {
	answer.Set("X-Content-Type-Options", "nosniff") // no page can load a document as a script
	answer.Add("Vary", "Origin")
	if m.mayBeRebound(r) {
		return fmt.Errorf("a browser may not open this port by the name %q, because another site could have pointed that name here. "+
			"Use localhost, an IP address or HTTPS, or add %q to http_allowed_origins in the server's configuration", r.Host, "http://"+r.Host)
	}
	page := r.Header.Get("Origin")
	// A proxy may have replaced Host, so the browser's own word counts, too.
	isOwnPage := origin.IsOwn(page, r.Host, r.TLS != nil) || r.Header.Get("Sec-Fetch-Site") == "same-origin"
	switch {
	case page == "" || isOwnPage:
	case origin.IsListed(page, m.origins):
		answer.Set("Access-Control-Allow-Origin", page)
	default:
		return fmt.Errorf("pages of %q may not read this port. To allow that, add the origin to http_allowed_origins in the server's configuration", page)
	}
	return nil
}

// mayBeRebound reports whether a request may be from the page of a site that has pointed its own
// name at this server (DNS rebinding). The browser takes such a page for one of this port.
//
// Scrapers and probes use any name, so the rule holds only for browsers. They send Accept-Language
// with each request, and a page cannot remove it, whereas it can change User-Agent. Encryption
// proves the name. Browsers send Sec-Fetch-Mode only over HTTPS and to their own machine, and a
// page cannot add it, so that header shows that a proxy in front encrypts.
func (m *Monitor) mayBeRebound(r *http.Request) bool {
	_, isBrowser := r.Header["Accept-Language"]
	isEncrypted := r.TLS != nil || r.Header.Get("Sec-Fetch-Mode") != ""
	if !isBrowser || isEncrypted {
		return false
	}
	name := strings.ToLower((&url.URL{Host: r.Host}).Hostname())
	isListed := slices.ContainsFunc(m.origins, func(o *url.URL) bool { return strings.EqualFold(o.Hostname(), name) })
	return isPublicName(name) && !isListed
}

// privateDomains are reserved, so no site can register a name in them.
var privateDomains = []string{".localhost", ".local", ".internal", ".home.arpa"}

// isPublicName reports whether a host is a name that a site on the internet could own.
func isPublicName(host string) bool {
	isPrivate := slices.ContainsFunc(privateDomains, func(domain string) bool { return strings.HasSuffix(host, domain) })
	return strings.Contains(host, ".") && net.ParseIP(host) == nil && !isPrivate
}
