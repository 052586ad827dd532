// Package link copies another cluster, Apache Kafka or StreamBus, into this one, and moves the writes between the two. It reads the source as a
// consumer does, and writes there only what clients send just after a switch (relay.go). It keeps no state of its own: links are in the metadata
// (controller.Link), and a copy continues where its log ends.
//
// Every broker copies the partitions of mirrors that it leads (copier.go, fetcher.go), and checks them against the source (compare.go, verify.go, gaps.go).
// The active broker with the lowest id also follows the source's
// topics, configs, ACLs, quotas and committed offsets (sync.go). Two brokers may do that at once for a moment; the controller rejects what is out of
// date.
//
// Paired clusters also copy the topics of their coordinators. To clients, a switch (switch.go) therefore looks like a leader election for
// every partition: members keep their partitions, and transactions stay open.
//
// node drives it, and broker hands it requests. Read service.go first, then requests.go.
//
// Subpackages:
//   - wire has the messages about links, which package cli shares.
//   - internal/gapcheck compares a mirror with its source, to find conflicting or missing records, tombstones and markers.
//   - internal/offsetlog reads committed offsets from the log of __consumer_offsets, for the report of a promotion.
package link
