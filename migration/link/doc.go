// Package link implements cluster links. A link mirrors another cluster, Apache Kafka or StreamBus, into this one, and
// moves the writes between the two.
//
// As in Cluster Linking, and unlike in MirrorMaker, brokers copy batches byte for byte. Offsets and leader epochs are
// preserved, so committed offsets need no translation. A link reads the source as a consumer does, and writes there
// only the client requests that it forwards (forward.go) or relays (relay.go), and the records of `link back`. Links are
// stored in the metadata (controller.Link), and a mirror resumes at its log end offset.
//
// # Terms
//
//   - The source is the other cluster. A mirror is a read-only local copy of one of its topics or partitions.
//   - A standby is a cluster that has only mirrors, and redirects its clients to the source (mode.go).
//   - A forwarding standby forwards their requests instead, so that they keep running during the switchover (README.md).
//   - Paired clusters both store the link, so that its direction can be reversed. They also mirror the internal topics
//     of the coordinators.
//   - A switchover (`link switch`) moves the writes to this cluster without losing records. To the clients of paired
//     clusters it looks like a leader election in every partition: group members keep their assignments, and
//     transactions stay open.
//   - A promotion (`link promote`) is a failover. It makes the mirrors writable without the source, and so without the
//     records that were not copied yet.
//   - The link epoch increases with each switchover and promotion. Of two paired clusters, the one with the higher
//     epoch determines the roles.
//
// # Structure
//
// Every broker copies the mirror partitions that it leads (copier.go, fetcher.go). It checks them for divergence from
// the source (compare.go, verify.go) and for missed tombstones (gaps.go), and saves records before it truncates them
// (lost.go). The active broker with the lowest ID also synchronizes topics, configs, ACLs, quotas and committed offsets
// (sync.go). Two brokers may briefly do so at once, and the controller rejects the stale changes. switch.go, promote.go
// and peer.go implement switchover, failover and the return of the old primary. An unpaired source cannot be fenced, so
// its switchover looks for clients and other differences first (switch_checks.go), and for late writes afterwards
// (late.go). A link that mirrors __consumer_offsets compares it with the source's OffsetFetch before a switchover (switch_offsets.go).
//
// `link back` copies the records since such a switchover to the source (back.go). Every broker does so for the partitions that it leads
// (package copyback), unless the source would expose them (back_access.go). One broker sets the groups' offsets there (back_offsets.go).
//
// Package node runs the Service, and package broker passes requests to it. Read service.go first, then requests.go.
//
// Subpackages:
//
//   - wire defines the link messages, which package operations shares.
//   - internal/copyback is the copier for `link back`, and internal/copying has what it shares with copier.go.
//   - internal/gapcheck compares a mirror with its source, to find conflicting or missing records, tombstones and
//     markers.
//   - internal/offsetmap translates the groups' offsets for `link back`.
//   - internal/offsetlog reads committed offsets from the log of __consumer_offsets, for that comparison and the report of a promotion.
package link
