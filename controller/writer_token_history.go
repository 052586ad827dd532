package controller

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// TokenHistory records which writer tokens a cluster has issued, so that it can tell an earlier token of its own from one of a clone.
//
// Sequence numbers cannot do that. A clone that runs on another store counts on from the same number, and may count faster than the
// original. Nor can a store's URL or an id in the store: one store may have several URLs, and a copied bucket has the original's id.
//
// Two copies of a cluster diverge only when one of them starts, and the first token after a start begins a new random branch. So at most
// one copy extends each branch, and the last sequence number of each branch describes all of a cluster's tokens, as a leader epoch cache
// describes a log.
//
// A controller of release 0.4.0 issues tokens without recording them. Tokens up to the last of those are compared by sequence number.
type TokenHistory struct{ records map[string]string }

const (
	historySuffix = "/history" // follows the resource name of the token

	// branchDigits is the length of the branch at the start of a token's ID. An ID of release 0.4.0 is just that long.
	branchDigits = 16
	// maxBranches bounds the history. A store that the cluster last used more starts ago looks like a clone's, which is the safe error.
	maxBranches = 500
)

// Branch returns the start of the ID, which the token shares with the others that were issued since the cluster's start.
func (t WriterToken) Branch() string { return t.ID[:min(len(t.ID), branchDigits)] }

// Includes reports whether t is the cluster's current token or precedes it. Only the ID and sequence number of t are used.
func (h TokenHistory) Includes(current, t WriterToken) bool {
	switch {
	case t.ID == current.ID, t.ID == current.Replaces: // a recovered cluster replaces a token that it has no record of
		return true
	case historyLatestField.in(h.records) != current.ID, t.Branch() == current.Branch():
		return t.Sequence < current.Sequence
	}
	return t.Sequence < historySinceField.in(h.records) || t.Sequence <= historyBranchField.withKey(t.Branch()).in(h.records)
}

// after returns the records of the history once next has replaced old.
func (h TokenHistory) after(old, next WriterToken) map[string]string {
	records := map[string]string{}
	maps.Copy(records, h.records)
	historyLatestField.put(records, next.ID)
	if historyLatestField.in(h.records) != old.ID {
		historySinceField.put(records, old.Sequence)
	}
	if old.ID == "" || old.Branch() == next.Branch() {
		return records
	}
	historyBranchField.withKey(old.Branch()).put(records, old.Sequence)
	branches := slices.DeleteFunc(slices.Sorted(maps.Keys(h.records)), func(key string) bool { return !strings.HasPrefix(key, historyBranchField.key) })
	if len(branches) >= maxBranches {
		last := func(key string) uint64 { return historyBranchField.decode(h.records[key]) }
		delete(records, slices.MinFunc(branches, func(a, b string) int { return cmp.Compare(last(a), last(b)) }))
	}
	return records
}
