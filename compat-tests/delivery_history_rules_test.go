package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// parseDeliveryHistory reads events such as "a processed 0 r0; committed 1": an optional actor of one letter, the kind with underscores
// for spaces, and then the offset, the end offset, the record's id and flags. All events are on partition 0, unless they are "opaque".
func parseDeliveryHistory(text string) (history []deliveryEvent) {
	for line := range strings.SplitSeq(text, ";") {
		var e deliveryEvent
		words := strings.Fields(line)
		if len(words[0]) == 1 {
			e.actor, words = words[0], words[1:]
		}
		e.kind = deliveryKind(strings.ReplaceAll(words[0], "_", " "))
		flags := map[string]*bool{"invalid": &e.invalid, "required": &e.required, "permanent": &e.permanent, "compactable": &e.compactable}
		numbers := []*int64{&e.offset, &e.end}
		for _, word := range words[1:] {
			if flag := flags[word]; flag != nil {
				*flag = true
			} else if word == "opaque" {
				e.partition = -1
			} else if word == "fenced" {
				e.detail = "FENCED_INSTANCE_ID"
			} else if word == "nonzero" {
				e.code = 1
			} else if _, err := fmt.Sscan(word, numbers[0]); err == nil {
				numbers = append(numbers[1:], new(int64))
			} else {
				e.id = word
			}
		}
		history = append(history, e)
	}
	return history
}

func TestDeliveryCheckerFindsEachViolation(t *testing.T) {
	const group = "stored 0 r0; stored 1 r1; a started; b started; "
	const both = group + "a processed 0 r0; a processed 1 r1; "
	var plain deliveryTraits
	announces, piped, atMostOnce := deliveryTraits{announces: true}, deliveryTraits{piped: true}, deliveryTraits{atMostOnce: true}
	for _, c := range []struct {
		name, history string
		traits        deliveryTraits
		want          string // "": no violation
	}{
		{"stored once", "acknowledged 0 r0; stored 0 r0; in_doubt r1; stored 1 r1; in_doubt r2; rejected r3", plain, ""},
		{"lost", "acknowledged 0 r0", plain, ruleStoredOnce},
		{"duplicated", "acknowledged -1 r0; stored 0 r0; stored 1 r0", plain, ruleStoredOnce},
		{"other offset", "acknowledged 0 r0; stored 1 r0", plain, ruleStoredOnce},
		{"rejected but stored", "rejected r0; stored 0 r0", plain, ruleFailureTruthful},
		{"in doubt and duplicated", "in_doubt r0; stored 0 r0; stored 1 r0", plain, ruleFailureTruthful},
		{"valid and not retriable", "in_doubt r0 permanent", plain, ruleValidRetriable},
		{"invalid and not retriable", "rejected r0 invalid permanent", plain, ""},
		{"invalid and acknowledged", "acknowledged 0 r0 invalid; stored 0 r0", plain, ruleInvalidRejected},
		{"failure after recreation", "recreated; rejected r0 required", plain, ruleAfterRecreation},

		{"confirmed", both + "a confirmed; committed 2", plain, ""},
		{"commit before confirmation", both + "committed 2; a confirmed", plain, ruleConfirmedFirst},
		{"confirmed by another member", both + "b confirmed; committed 2", plain, ruleConfirmedFirst},
		{"commit before the pipe is read", group + "committed 1; a processed 0 r0", piped, ""},
		{"never in the pipe", group + "committed 2; a processed 0 r0", piped, ruleConfirmedFirst},
		{"at most once", group + "committed 2", atMostOnce, ""},
		{"before the first position", group + "positioned 1; a processed 1 r1; a confirmed; committed 2", plain, ""},
		{"first position lost", group + "positioned 0; a processed 1 r1; a confirmed; committed 2", plain, ruleConfirmedFirst},
		{"compacted", "stored 0 r0 compactable; committed 1", plain, ""},
		{"rewind", "committed 2; committed 1", atMostOnce, ruleMonotonic},
		{"new topic", "committed 2; recreated; committed 0", plain, ""},
		{"offset of the old topic", both + "a confirmed; recreated; stored 0 r2; committed 2", plain, ruleConfirmedFirst},

		{"handover", group + "a assigned; a processed 0 r0; b assigned; a revoked; b processed 1 r1; settled", announces, ""},
		{"no revocation", group + "a assigned; b assigned; b processed 0 r0; settled", announces, ruleLossReported},
		{"processed twice", both + "b processed 1 r1", piped, ruleOneOwner},
		{"processed twice after leaving", both + "a left; b processed 0 r0", plain, ruleOneOwner},
		{"out of order", group + "b processed 1 r1; a processed 0 r0", plain, ruleOneOwner},
		{"pipes read out of order", group + "b processed 1 r1; a processed 0 r0", piped, ""},
		{"repeated after a crash", both + "a crashed; b processed 0 r0", plain, ""},
		{"repeated before a crash", both + "b processed 0 r0; a crashed", plain, ruleOneOwner},
		{"repeated after a node failure", both + "node_down; node_up; b processed 0 r0", plain, ""},
		{"buffer of a stalled member", group + "b processed 0 r0; a processed 0 r0; a stalled", plain, ""},
		{"record after revocation", group + "a assigned; a revoked; a processed 0 r0", announces, ruleAssignedFirst},

		{"reported skip", group + "trimmed 2; a skipped 0 2; committed 2", announces, ""},
		{"warning", group + "trimmed 2; committed 2; a skipped opaque", plain, ""},
		{"warning lost in a crash", group + "trimmed 2; a crashed; committed 2", plain, ""},
		{"announcement lost in a crash", group + "trimmed 2; a crashed; committed 2", announces, ruleSkipReported},
		{"silent skip", group + "trimmed 2; committed 2", plain, ruleSkipReported},
		{"partly reported skip", group + "trimmed 2; a skipped 0 1; committed 2", announces, ruleSkipReported},
		{"skip without a trim", group + "a skipped opaque", plain, ruleSkipTruthful},
		{"skip beyond the trim", group + "trimmed 1; a skipped 0 2", announces, ruleSkipTruthful},
		{"other record", group + "a processed 0 r1", plain, ruleSameRecord},
		{"interrupted with 0", "unfinished_exit", plain, ruleExitCode},
		{"interrupted with 1", "unfinished_exit nonzero", plain, ""},

		{"stuck", "no_progress", atMostOnce, ruleProgress},
		{"fenced without a predecessor", group + "a failed permanent fenced", plain, ruleMemberRetriable},
		{"fenced by a predecessor", group + "a crashed; b failed permanent fenced", plain, ""},
		{"fatal error", group + "a failed permanent", plain, ruleMemberRetriable},
	} {
		var got []string
		for _, v := range checkDelivery(parseDeliveryHistory(c.history), c.traits) {
			got = append(got, v.rule)
		}
		if got := strings.Join(slices.Compact(got), "; "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
