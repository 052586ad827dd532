// Package clustertest tests whole nodes and clusters in one process, through real clients. It has only tests. It is below node, because
// they use node's internal packages.
//
// harness_test.go starts one node and its clients, and cluster_test.go three nodes. inspect_test.go adds the components of
// node.Node.Inspect, for what a client cannot observe or cause. Tests of a node's private state belong in package node.
//
// testdata has the data directories and object stores that earlier releases wrote.
package clustertest
