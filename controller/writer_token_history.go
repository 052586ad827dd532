package controller

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// TokenHistory records which writer tokens a cluster has issued, so that it can distinguish its own earlier tokens from
// a clone's. It finds an earlier token of its own when it moves to a copy of its store, or back to a previous store.
//
// Sequence numbers are not enough: a clone that runs on another store continues from the same number, and may count
// faster or slower than the original. Nor is a store's URL or an ID in the store: one store may have several URLs, and
// a copied bucket has the original's ID.
//
// Two copies of a cluster diverge only when one of them starts, and the first token after a start begins a new random
// branch. So at most one copy extends each branch, and the last sequence number of each branch describes all of a
// cluster's tokens, as a leader epoch cache describes a log. In this example, A3 is the token of branch A with sequence
// number 3, and the disks are cloned at A3:
//
//	original  A1 A2 A3 A4 A5 (restart) B6 B7    history: A ends at 5
//	clone           A3 (start) C4 ... C9        history: A ends at 3
//
// The original accepts A4 as its own. It rejects C4 despite the lower sequence number, because it has no branch C. The
// clone rejects A4, because its branch A ends at 3.
//
// A controller of release 0.4.0 issues tokens without recording them. Tokens up to the last of those are compared by
// sequence number.
type TokenHistory struct{ records map[string]string }

const (
	historySuffix = "/history" // appended to the resource name of the token

	// branchDigits is the length of the branch at the start of a token's ID. An ID of release 0.4.0 has exactly this
	// length.
	branchDigits = 16
	// maxBranches limits the history. A store that the cluster last used more than this many starts ago looks like a
	// clone's. That error is safe, because the cluster only stops writing.
	maxBranches = 500
)

// Branch returns the prefix of the ID that all tokens since the cluster's start share.
func (t WriterToken) Branch() string { return t.ID[:min(len(t.ID), branchDigits)] }

// Includes reports whether t is the cluster's current token or precedes it. It uses only the ID and sequence number of
// t. The first matching rule applies:
//
//  1. t is the current token, or the one that it replaces: yes.
//  2. The history does not end with the current token, so release 0.4.0 has issued that: only sequence numbers can be
//     compared.
//  3. t is on the current branch, which only one copy extends: a lower sequence number is a predecessor, and a higher
//     one means that this cluster is an older copy.
//  4. t is older than the history: yes, because there is no record to contradict it.
//  5. Otherwise t must be within a finished branch. An unknown branch ends at 0.
func (h TokenHistory) Includes(current, t WriterToken) bool {
	switch {
	case t.ID == current.ID, t.ID == current.Replaces: // a recovered cluster has no record of the token that it replaces
		return true
	case historyLatestField.in(h.records) != current.ID, t.Branch() == current.Branch():
		return t.Sequence < current.Sequence
	}
	return t.Sequence < historySinceField.in(h.records) || t.Sequence <= historyBranchField.withKey(t.Branch()).in(h.records)
}

// after returns the records of the history once next has replaced old. If old was not recorded, the complete history
// starts there. If next begins a new branch, the end of old's branch is recorded, and the oldest branch is dropped if
// there are too many.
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
