// Package modeltest is a model-based test of a real three-node cluster. A seed generates a plan of operations, a runner
// sends them to an embedded cluster over the Kafka protocol, and an independent model predicts what consumers must see.
// A failing plan is minimised. The package contains only tests, and uses none of the broker's own encoding or logic for
// its checks. Half of the seeds add tiered storage, backups and links. A tenth end with a liveness phase
// (liveness_test.go), in which the cluster must serve clients while faults stay in place.
//
// Start with operations_test.go, the table of operations, then model_test.go and final_test.go. test/sim/README.md explains
// how to run it.
package modeltest
