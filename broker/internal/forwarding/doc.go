// Package forwarding passes a client's requests from a standby to the cluster that accepts the writes. That cluster sees only the link's
// user, so every check of the client is made here. migration/link/README.md has the invariants.
//
// A request is authorized (authorize.go), sent through package gateway, and its response is filtered (filter.go). A forwarding standby
// does that for most requests, on connections that belong to the client (conn.go). A paired standby does it for a few after a
// switchover, and retries them (relay.go). local.go lists the requests that a forwarding standby serves itself, and metadata.go
// corrects their responses.
//
// Package standby decides which of these applies, and package broker waits and responds. Read conn.go first.
package forwarding
