// Package standby decides how a standby cluster treats a client's request: serve it, hold it during a switch, forward or relay it to the
// active cluster, or reject it so that the client moves there. Client libraries react differently to a broker
// whose address changes, and clients.go lists the workaround for each.
//
// The package is pure. broker drives it, and does the waiting. Package forwarding passes requests on. Read decide.go first.
package standby
