// Package amplification tests that no HTTP request makes a node use memory or CPU out of proportion. It has only tests, in a package of their
// own because they measure the whole process. testdata/routes.txt lists the routes, and floods_test.go has the clients that accumulate state.
package amplification
