// Package quorum is the metadata quorum, the counterpart of KRaft. It replicates the controller's events with
// hashicorp/raft and publishes the resulting metadata image. It owns a node's Raft directory (the log and votes in one
// Pebble store, and snapshots beside it) and its cluster listener, which nodes use to connect to each other.
//
// The package makes no metadata decisions and handles no Kafka requests. On the Raft leader, which is the active
// controller, it runs the state machine of package controller. Package node calls [Open]; brokers then send commands
// with [Quorum.Submit] and receive images with [Quorum.Watch]. A single node is a quorum of one, and runs the same code
// as a quorum of five.
//
// # Differences from KRaft
//
//   - The leader pushes entries with AppendEntries, whereas KRaft's followers fetch them. The Raft term is the
//     controller epoch.
//   - A member is a node in the Raft configuration: a voter, or an observer (a Raft non-voter). Its server ID is
//     "nodeID.directoryID", like a ReplicaKey of KIP-853.
//   - Only a few observers are members. All further brokers are metadata followers, which receive committed batches
//     through a distribution tree.
//   - A crashed process is detected by its closed connections, without waiting for a timeout.
//
// # From a broker's crash to a new partition leader
//
//  1. The broker's heartbeat connection to the active controller closes (Quorum.serve).
//  2. The controller reconnects. If the connection is refused, it submits controller.FenceBroker
//     (failureDetector.fenceIfDead). If the broker is only silent, the state machine's session timer fences it instead
//     (driver.timerFired).
//  3. The state machine fences the broker and elects new leaders for its partitions (controller/elect.go). The driver
//     proposes these events as one Raft entry (driver.startBatch).
//  4. Once the entry is committed, every node applies it to its image (fsm.applyBatch) and passes the image to its
//     watchers (feed.go), which give the local replicas their new roles.
//
// If the crashed node was also the active controller, a controller election comes first. The other voters see their
// connections to it close, and one of them starts an election (failureDetector.replaceLeaderIfDead, with elections.go as the
// fallback). The winner applies the whole log and starts a state machine (driver.takeOver). It then probes the brokers
// of all members (failureDetector.probeMemberBrokers), which leads to step 2.
//
// # Files
//
// Read quorum.go first, then driver.go (batching and proposing commands), fsm.go (applying committed batches) and
// store.go (storage). leader.go tracks the leader and the node's readiness. The other files are grouped by subject:
//
//   - Failure detection and controller elections: failure_detection.go, elections.go, vote_guard.go, standby.go,
//     append_guard.go, timeouts.go, lease.go.
//   - Diverged metadata: divergence.go, reload.go.
//   - Bootstrap and node identity: initial_voters.go, split_guard.go, identity.go, restored.go.
//   - The releases that may share a cluster: mixed_releases.go.
//   - Membership: join.go, roles.go, voters.go, addresses.go, address_change.go.
//   - The distribution tree: tree.go, tree_follow.go, tree_serve.go.
//   - Recovery after the loss of a majority: recover.go, voter_fence.go.
//   - The cluster protocol: handshake.go, listener.go, frame.go, link.go, serve.go, late_commands.go, transport.go.
//     docs/format specifies the bytes.
package quorum
