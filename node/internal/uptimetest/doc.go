// Package uptimetest runs a whole cluster through many retention periods in virtual time, with churn and clock steps. It has only tests.
// They have a process of their own, because they measure the heap.
//
// uptime_test.go has the plan and the checks, cluster_test.go the nodes, workload_test.go the clients, and usage_test.go the measurements.
// jobs_test.go uses the same cluster to hang each background job.
package uptimetest
