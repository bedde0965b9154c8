module weir/bench

go 1.27.5

require (
	github.com/dustin/go-humanize v1.1.0
	github.com/elastic/go-seccomp-bpf v1.6.0
	github.com/nats-io/jwt/v2 v2.10.0
	github.com/nats-io/nats.go v1.56.0
	github.com/nats-io/nkeys v1.0.0
	golang.org/x/sys v0.51.0
	weir/conformance v0.0.0
	weir/jobs v0.0.0
)

require (
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/nats-io/nuid v1.0.1 // indirect
	golang.org/x/crypto v0.59.0 // indirect
	golang.org/x/net v0.63.0 // indirect
)

replace weir/conformance => ../conformance

replace weir/jobs => ../jobs
