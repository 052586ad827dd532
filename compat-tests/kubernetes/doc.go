// Package kubernetes tests the Helm chart and the operator on a real three-node Kubernetes, which cluster.sh starts in
// private namespaces. The tests need the build tag kubernetes, and run inside that cluster's network: use
// `make kubernetes-test`.
//
// Read release_test.go first. All tests share one Kubernetes, and each has a namespace of its own.
package kubernetes
