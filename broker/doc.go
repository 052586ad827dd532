// Package broker is the Kafka protocol server of a node: the counterpart of Kafka's SocketServer and KafkaApis. It
// accepts connections, reads and dispatches requests, and writes responses in request order. Records belong to package
// partition, and metadata to the controller quorum.
//
// Package node drives it (NewServer, Serve, Drain, Close). Read this comment first, then conn.go and the API table in
// apis.go. Each API key has a handler file NN_name.go, which opens with the supported versions and the differences from
// Apache Kafka.
//
// # Life of a request
//
// There are no network threads, request queue or handler threads. Each connection has one goroutine, its reader, which
// reads a request and runs the handler itself. A Produce request takes these steps:
//
//  1. frameReader.next (reader.go) reads the size-prefixed request into a pooled buffer, a frame. It waits if request
//     memory is exhausted.
//  2. conn.dispatch (dispatch.go) checks authentication, parses the header, and looks the API up. It then admits and
//     decodes the request (admission.go), and appends it to the connection's queue, which fixes the position of its
//     response.
//  3. handleProduce (00_produce.go) authorizes each partition and passes its batch to partition.Partition.Append. The
//     handler returns without waiting for replication, and the reader continues with the next request. Partition.Append
//     describes the log write and the replication.
//  4. Each partition calls producePartition.done once its acks are satisfied or the append has failed. This can happen
//     on any goroutine. The last partition completes the request (conn.complete).
//  5. When all earlier responses have been written, a writer encodes the response and sends it (respond.go).
//
// There is no central purgatory either. A delayed request is an object with callbacks and a timer, and needs no
// goroutine: see produce, fetch, shareFetch and delayedDelete.
//
// # Buffer ownership
//
// Records are not copied between the frame and the log: the byte slices of a decoded request point into its frame. The
// frame is therefore reference-counted. The request holds one reference until the handler calls request.releaseFrame or
// the request completes. Code that needs the bytes for longer takes its own reference, as Produce does for each
// partition, or copies them, as JoinGroup does. The last release returns the buffer to its pool, where another
// connection may overwrite it at once. Decoded strings are copies, and stay valid.
//
// A response belongs to the connection from the moment that the handler passes it to request.reply. A fetch response
// refers to its records as spans: ranges of log files or of memory, which a log.Read keeps valid. After a response has
// been written or dropped, request.discard releases its reads and its memory charges.
//
// # Ordering and concurrency
//
// Kafka mutes a connection until its current request has been completed. StreamBus does the equivalent only for APIs
// that are not marked as pipelined in the API table. Produce, Fetch and other frequent requests start in arrival order,
// but many can be in flight on one connection. See conn for how their responses stay in order, and conn.reserveInline
// for how work avoids goroutine switches at low load.
//
// # Memory limits
//
// All memory that a client can make the broker hold is bounded. memory.go has the overview.
//
// # Subpackages
//
//   - gateway splits a gateway listener's requests among leaders and coordinators, and merges the responses.
//   - internal/changes describes a request's changes for the audit log.
//   - internal/clientmetrics keeps the subscriptions to client metrics (KIP-714).
//   - internal/clientquota measures the usage of client quotas, and computes throttle times.
//   - internal/connlimit decides whether a new connection is admitted, and how long it waits.
//   - internal/fairshare divides the memory for requests, sessions and coordinator state among principals.
//   - internal/fetchsession caches fetch sessions: it assigns ids, validates epochs and evicts.
//   - internal/forwarding passes the requests of a standby's clients to the other cluster.
//   - internal/gather reads neighbouring spans of a fetch response with one system call.
//   - internal/librdkafka recognizes the clients that are built on librdkafka.
//   - internal/standby decides whether a standby cluster serves, delays, proxies or rejects a request.
//   - internal/taskpool runs small tasks inline or on workers.
//   - internal/vectored sends a fetch response from memory with writev.
package broker
