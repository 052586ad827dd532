// Package interbroker sends Kafka requests to the inter-broker listeners of other nodes. Requests are pipelined, and matched
// to responses by correlation ID. The package negotiates API versions, backs off from unresponsive nodes, and reports
// with every failure whether the request may have been delivered. It never retries; that is left to callers such as the
// replica fetchers.
//
// A lane is a connection to a node that is reserved for one kind of request, so that slow requests do not delay others.
// lanes.go lists them.
//
// Read pool.go first. link.go opens connections, handshake.go and sasl.go set them up, conn.go runs one, and frame.go
// has the response buffers.
package interbroker
