// Package copying has what the two copiers of a link share: the one that mirrors the source, in package link, and the one that copies
// back to it, in package copyback. Each follows the metadata to find the partitions that its node leads (Follower), hands them to a worker
// for their leader at the source (Assign), and keeps to the link's bandwidth (Throttle).
//
// The package starts no goroutine, and changes neither cluster. Read follow.go first.
package copying
