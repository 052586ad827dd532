// Package ownership ensures that only one cluster writes to a timeline in the object store. Package node runs one Guard
// per store on every node, and the store calls Guard.Permit before each write or deletion. Read this comment, and then
// Guard.step in protocol.go.
//
// A clone of a cluster's disks, such as a restored VM snapshot, has the original's cluster ID, node IDs, timeline and
// credentials. It would overwrite the original's manifests and expire its objects. No fixed identity can distinguish
// the two, and they share nothing but the store. Ownership therefore rests on a value that keeps changing: the writer
// token (controller.WriterToken), which has a sequence number and a random ID, and is kept both in the metadata and in
// the store.
//
// # Protocol
//
//  1. Advance. A node commits a new token to the metadata, and then replaces the store's token with a conditional
//     write. Any node of the cluster can complete the second step. The token advances every minute, at each node
//     startup, and at a clean shutdown of the cluster.
//  2. Compare. Because the metadata is written first, the store is never ahead of its owner. A cluster is therefore
//     stale, and may neither write nor delete, exactly if the store has a token that the cluster has not issued. An
//     earlier token of its own, as in a copied bucket or a store that it returns to, is no conflict.
//     controller.TokenHistory distinguishes these cases; sequence numbers cannot.
//  3. Challenge. A matching token is not enough, because a clone that was just made has the current token too. So a
//     starting node writes nothing until the store holds a token that its cluster issued after that startup. It
//     requests one by adding a challenge to the store's token. A running node that owns the timeline responds by
//     advancing. If that node is in the same cluster, the challenger finds the new token in its metadata, and may
//     write. Otherwise the challenger is now stale. Only if no node responds within challengeTimeout does the
//     challenger advance the token itself.
//  4. Lease. Reading the current, unchallenged token permits an owner to write for leaseTime, counted from before the
//     read.
//
// # Why a clone and the original cannot both write
//
// Both may commit a successor to their own metadata, but the conditional write lets only one of them replace the stored
// token. The other then reads a token that it has not issued, and gets no further lease.
//
// That leaves the leases which the loser already holds. A read that sees a challenge grants no lease, so each of them
// began before the challenge was stored. They last leaseTime (2 s), and the challenger waits challengeTimeout (5 s)
// after it has read the challenge back. So they have all expired before it replaces the token. Each node measures only
// durations on its own clock. The difference of 3 s is the margin for requests in flight: the guard cannot recall a
// request that it has permitted.
//
// # Example
//
// A7 is the token of branch A with sequence number 7. The disks are cloned while the original runs:
//
//	                                  original  store           clone
//	the clone starts                  A7        A7              A7
//	the clone adds a challenge        A7        A7, challenged  A7
//	the original commits a successor  A8        A7, challenged  A7
//	the original stores it            A8        A8              A7: stale
//
// If the original is down, or cannot reach the store or its quorum for 5 s, the clone wins:
//
//	the clone adds a challenge        A7        A7, challenged  A7
//	it times out; the clone commits   A7        A7, challenged  C8
//	the clone stores its token        A7        C8              C8
//	the original returns              A7: stale C8              C8
//
// A snapshot that was taken at A6 is stale as soon as it reads A7, even if the original is down.
//
// # Crashes
//
//   - After the commit of A8, before the store is written: the store has A7, which is a predecessor and no conflict.
//     Another running node stores A8. If all nodes have crashed, a restarted one does not store A8, because a clone may
//     have A8 too. It challenges A7, and then advances to B9.
//   - After the store is written, or when the response is lost: the next step reads the store again, and finds A8. A
//     write that arrives late fails its condition.
//   - During a challenge: the challenge stays in the store. The owner responds to it, or the next starting node adopts
//     it and waits a full timeout.
//
// # Limits
//
//   - If the original is down and has not advanced the token since the copy was made, a clone is indistinguishable from
//     it, and the first to start wins. Deletions are delayed after startup for that case, and wait while the original
//     runs (conflict.go). Guard.Fork lets it continue with its objects.
//   - A clone that includes the memory of a running process makes no challenge. Both copies write until the token next
//     advances, within a minute, and either may become the owner.
//   - A quorum recovery or metadata restore may have lost the latest tokens. The recovered cluster may replace an
//     unknown token, unless that token's owner responds to its challenge.
//
// A Binding (binding.go) makes the converse check: whether a store is the one that this cluster has been using. A
// WarehouseProbe (probe.go) checks whether the owner of another timeline has stopped.
package ownership
