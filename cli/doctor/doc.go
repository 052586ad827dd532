// Package doctor finds out why a client can't work with a cluster, and explains it. It resolves and connects to each bootstrap address,
// recognises what answers there (a broker, TLS, SASL, HTTP, a proxy without a server behind it), and then connects to every address
// that the brokers advertise, as a client on this machine would.
//
// It speaks only the Kafka protocol, one request at a time over its own connections. A real client would hide which connection failed, at
// which step, and what came instead of an answer. The package never writes to a cluster, authenticates only with the given credentials, and works with clusters that are
// not healthy.
//
// Observations and conclusions are separate: probe*.go use the network and fill the structs of seen.go, judge*.go turn these into findings
// and do not use the network. Read seen.go first, then run.go.
package doctor
