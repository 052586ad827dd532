// Package sim is a deterministic cluster simulator. Each node runs the real partition manager, storage engine, coordinators and controller
// state machine; clocks, disks, the network, Raft and clients are modelled. The simulator delivers one event (a timer, message, disk
// completion or fault), waits until all goroutines are blocked, and delivers the next. A seed therefore reproduces a run.
//
// Checkers (check_*.go) see only client responses and disk contents, and share no code with the product. Tests and `make sim` drive it;
// test/sim/README.md explains the output of a failure.
//
// Read the event loop in sim.go, then plan.go, which expands a seed. node.go, disk.go, network.go and quorum.go model the environment;
// producer.go and member*.go the clients; and faults.go the faults. outage.go and liveness.go are the liveness phase.
//
// Package internal/modeltest runs random operations on a real three-node cluster, and checks them against a model.
package sim
