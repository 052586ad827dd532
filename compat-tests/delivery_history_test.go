package compat

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file is the checker of the delivery contract: a pure function from the history of one topic and its group to violations.
// It knows no interface. delivery_test.go describes the test that records the histories.

// deliveryKind is the type of a deliveryEvent.
//
// The order of a history is causal where the checker depends on it: a confirmation, a crash, a fault and a trim are recorded before
// they take effect, and a commit after it has.
type deliveryKind string

const (
	// Results of a producer, for the record with that id.
	recordAcknowledged deliveryKind = "acknowledged" // at partition and offset; offset is -1 if the interface does not report it
	recordRejected     deliveryKind = "rejected"     // reported as not stored
	recordInDoubt      deliveryKind = "in doubt"     // reported as possibly stored, or without a response

	// The topic and the cluster.
	recordStored   deliveryKind = "stored"    // the log has the record with that id at partition and offset
	topicTrimmed   deliveryKind = "trimmed"   // DeleteRecords before offset
	topicRecreated deliveryKind = "recreated" // after the group has processed all records
	nodeDown       deliveryKind = "node down"
	nodeUp         deliveryKind = "node up"

	// The group.
	groupPositioned deliveryKind = "positioned" // the first position is at most offset; 0 without this event
	groupCommitted  deliveryKind = "committed"
	groupSettled    deliveryKind = "settled" // the members have processed records that were written after the last rebalance

	// A member, which lasts from its start to its first failure.
	memberStarted   deliveryKind = "started"
	memberAssigned  deliveryKind = "assigned"
	memberRevoked   deliveryKind = "revoked"
	memberProcessed deliveryKind = "processed"
	memberConfirmed deliveryKind = "confirmed" // all records that it has processed
	memberSkipped   deliveryKind = "skipped"   // from offset up to end; partition is -1 if the report has no position
	memberStalled   deliveryKind = "stalled"   // for so long that it may have lost its partitions
	memberCrashed   deliveryKind = "crashed"
	memberFailed    deliveryKind = "failed"
	memberLeft      deliveryKind = "left"

	// The test's own observations.
	unfinishedExit deliveryKind = "unfinished exit" // a command that could not finish its work exited with code
	progressEnded  deliveryKind = "no progress"
)

type deliveryEvent struct {
	kind      deliveryKind
	at        time.Duration // only for messages
	actor     string        // producer or member
	id        string        // of the record
	partition int32
	offset    int64
	end       int64
	code      int
	detail    string

	invalid     bool // the topic cannot accept the record
	required    bool // the request follows a recreation, and must succeed
	permanent   bool // the error is reported as not retriable
	compactable bool // a later record may replace this one
}

func (e deliveryEvent) String() string {
	text := fmt.Sprintf("%.3fs %s %s", e.at.Seconds(), e.actor, e.kind)
	switch e.kind {
	case recordAcknowledged, recordStored, memberProcessed:
		text += fmt.Sprintf(" %s at %d:%d", e.id, e.partition, e.offset)
	case recordRejected, recordInDoubt:
		text += " " + e.id
	case topicTrimmed, groupPositioned, groupCommitted, memberAssigned, memberRevoked:
		text += fmt.Sprintf(" %d:%d", e.partition, e.offset)
	case memberSkipped:
		text += fmt.Sprintf(" %d:%d-%d", e.partition, e.offset, e.end)
	}
	if e.detail != "" {
		text += " (" + e.detail + ")"
	}
	return text
}

// deliveryTraits say what the protocol of a consumer interface lets the checker observe.
type deliveryTraits struct {
	// announces: members get their assignments and the positions of skipped offsets, in order with their records.
	announces bool
	// piped: a record is confirmed once it is in a pipe, which is some time before the history has it.
	piped bool
	// atMostOnce: records are committed before they are sent, so only the order of commits is checked.
	atMostOnce bool
}

// The rules, by the clause of the contract.
const (
	ruleStoredOnce      = "clause 1: an acknowledged record is not stored once at its offset"
	ruleFailureTruthful = "clause 1: a failed record is stored, or stored twice"
	ruleValidRetriable  = "clause 1: a valid record failed as not retriable"
	ruleInvalidRejected = "clause 1: an invalid record was acknowledged"
	ruleAfterRecreation = "clause 1: a request failed after the topic was recreated"
	ruleConfirmedFirst  = "clause 2: the group's offset passed an unconfirmed record"
	ruleMonotonic       = "clause 2: the group's offset moved backwards"
	ruleOneOwner        = "clause 3: a partition had two owners"
	ruleAssignedFirst   = "clause 3: a member got a record of a partition that it does not own"
	ruleLossReported    = "clause 3: a member was not notified that it lost a partition"
	ruleSkipReported    = "clause 4: deleted records were skipped silently"
	ruleSkipTruthful    = "clause 4: a skip was reported, but nothing was deleted"
	ruleSameRecord      = "clause 4: a member got another record than the log has"
	ruleExitCode        = "clause 4: unfinished work exited with 0"
	ruleProgress        = "progress: the group or the producer did not continue"
	ruleMemberRetriable = "progress: a member failed as not retriable"
)

type deliveryViolation struct {
	rule     string
	event    deliveryEvent
	evidence string
}

type deliveryViolations []deliveryViolation

func (v *deliveryViolations) add(rule string, e deliveryEvent, format string, args ...any) {
	*v = append(*v, deliveryViolation{rule, e, fmt.Sprintf(format, args...)})
}

// checkDelivery returns the violations of the contract in a history.
func checkDelivery(history []deliveryEvent, traits deliveryTraits) deliveryViolations {
	var found deliveryViolations
	found.checkOutcomes(history)
	if !traits.atMostOnce {
		found.checkOwners(history, traits)
	}
	for _, part := range splitAtRecreations(history) {
		found.checkProduced(part)
		found.checkMonotonic(part)
		if !traits.atMostOnce {
			found.checkRecords(part)
			found.checkCommits(part, traits)
		}
	}
	return found
}

// splitAtRecreations returns the history of each incarnation of the topic.
func splitAtRecreations(history []deliveryEvent) (parts [][]deliveryEvent) {
	start := 0
	for i, e := range history {
		if e.kind == topicRecreated {
			parts = append(parts, history[start:i])
			start = i
		}
	}
	return append(parts, history[start:])
}

// checkOutcomes finds the events that are violations by themselves.
func (v *deliveryViolations) checkOutcomes(history []deliveryEvent) {
	interrupted := false
	for _, e := range history {
		failed := e.kind == recordRejected || e.kind == recordInDoubt
		switch {
		case e.kind == memberFailed && interrupted && strings.HasPrefix(e.detail, "FENCED_INSTANCE_ID"):
			// As in Kafka, the last join of a static member can arrive after that of its successor.
		case failed && e.required:
			v.add(ruleAfterRecreation, e, "")
		case failed && e.permanent && !e.invalid:
			v.add(ruleValidRetriable, e, "")
		case e.kind == recordAcknowledged && e.invalid:
			v.add(ruleInvalidRejected, e, "")
		case e.kind == memberFailed && e.permanent:
			v.add(ruleMemberRetriable, e, "")
		case e.kind == unfinishedExit && e.code == 0:
			v.add(ruleExitCode, e, "")
		case e.kind == progressEnded:
			v.add(ruleProgress, e, "")
		}
		interrupted = interrupted || e.kind == memberCrashed || e.kind == memberFailed
	}
}

type logPosition struct {
	partition int32
	offset    int64
}

func (e deliveryEvent) position() logPosition { return logPosition{e.partition, e.offset} }

// checkProduced compares the producers' results with the log. Producers send each id once.
func (v *deliveryViolations) checkProduced(history []deliveryEvent) {
	copies := map[string][]logPosition{}
	for _, e := range history {
		if e.kind == recordStored {
			copies[e.id] = append(copies[e.id], e.position())
		}
	}
	for _, e := range history {
		at := copies[e.id]
		switch {
		case e.kind == recordAcknowledged && (len(at) != 1 || e.offset >= 0 && at[0] != e.position()):
			v.add(ruleStoredOnce, e, "the log has it at %v", at)
		case e.kind == recordRejected && len(at) > 0, e.kind == recordInDoubt && len(at) > 1:
			v.add(ruleFailureTruthful, e, "the log has it at %v", at)
		}
	}
}

func (v *deliveryViolations) checkMonotonic(history []deliveryEvent) {
	last := map[int32]int64{}
	for _, e := range history {
		if e.kind != groupCommitted {
			continue
		}
		if e.offset < last[e.partition] {
			v.add(ruleMonotonic, e, "it was %d", last[e.partition])
		}
		last[e.partition] = e.offset
	}
}

// checkRecords compares what members received with the log.
func (v *deliveryViolations) checkRecords(history []deliveryEvent) {
	ids := map[logPosition]string{}
	for _, e := range history {
		if e.kind == recordStored {
			ids[e.position()] = e.id
		}
	}
	logStarts := map[int32]int64{}
	recreated := false
	for _, e := range history {
		switch e.kind {
		case topicRecreated:
			recreated = true
		case topicTrimmed:
			logStarts[e.partition] = max(logStarts[e.partition], e.offset)
		case memberProcessed:
			if id, ok := ids[e.position()]; ok && id != e.id {
				v.add(ruleSameRecord, e, "the log has %s", id)
			}
		case memberSkipped:
			if !recreated && (len(logStarts) == 0 || e.partition >= 0 && e.end > logStarts[e.partition]) {
				v.add(ruleSkipTruthful, e, "the log start offsets are %v", logStarts)
			}
		}
	}
}

// checkCommits requires a reason for every record that a commit passes: a member has confirmed it, compaction may have removed it, or it
// was trimmed and a member was notified. A group that has lost its first position fails here too, with its next commit.
func (v *deliveryViolations) checkCommits(history []deliveryEvent, traits deliveryTraits) {
	unpassed := requiredOffsets(history)
	confirmed := map[logPosition]bool{}
	for _, e := range history {
		if traits.piped && e.kind == memberProcessed {
			confirmed[e.position()] = true
		}
	}
	pending := map[string][]logPosition{}
	trims := map[int32][]int{} // indexes in history
	for i, e := range history {
		switch e.kind {
		case memberProcessed:
			pending[e.actor] = append(pending[e.actor], e.position())
		case memberConfirmed:
			for _, at := range pending[e.actor] {
				confirmed[at] = true
			}
			delete(pending, e.actor)
		case topicTrimmed:
			trims[e.partition] = append(trims[e.partition], i)
		case groupCommitted:
			passed, _ := slices.BinarySearch(unpassed[e.partition], e.offset)
			var lost, silent []int64
			for _, offset := range unpassed[e.partition][:passed] {
				at := logPosition{e.partition, offset}
				trim := slices.IndexFunc(trims[e.partition], func(i int) bool { return history[i].offset > offset })
				switch {
				case confirmed[at]:
				case trim < 0:
					lost = append(lost, offset)
				case !skipExplained(history[trims[e.partition][trim]:], at, traits):
					silent = append(silent, offset)
				}
			}
			unpassed[e.partition] = unpassed[e.partition][passed:]
			if len(lost) > 0 {
				v.add(ruleConfirmedFirst, e, "%d records from offset %d", len(lost), lost[0])
			}
			if len(silent) > 0 {
				v.add(ruleSkipReported, e, "%d records from offset %d", len(silent), silent[0])
			}
		}
	}
}

// requiredOffsets returns the sorted offsets of the records that the group must receive, by partition.
func requiredOffsets(history []deliveryEvent) map[int32][]int64 {
	first := map[int32]int64{}
	for _, e := range history {
		if e.kind == groupPositioned {
			first[e.partition] = e.offset
		}
	}
	offsets := map[int32][]int64{}
	for _, e := range history {
		if e.kind == recordStored && !e.compactable && e.offset >= first[e.partition] {
			offsets[e.partition] = append(offsets[e.partition], e.offset)
		}
	}
	for _, list := range offsets {
		slices.Sort(list)
	}
	return offsets
}

// skipExplained reports whether a member was notified of a trimmed record, in the history since the trim. Without announcements, the
// notification is an error or a warning that cannot be confirmed, so it may be lost with its member or node.
func skipExplained(sinceTrim []deliveryEvent, at logPosition, traits deliveryTraits) bool {
	return slices.ContainsFunc(sinceTrim, func(e deliveryEvent) bool {
		switch e.kind {
		case memberSkipped:
			return e.partition < 0 || e.partition == at.partition && e.offset <= at.offset && at.offset < e.end
		case memberCrashed, nodeUp:
			return !traits.announces
		}
		return false
	})
}

// checkOwners checks single ownership by its effect: among healthy members, a partition's records are processed once and in order.
//
// Delivery is at least once, so a member that crashed, or ran while a node was down, is exempt from then on. One that stalled or failed is
// exempt from its start, because it may have processed its buffer long before it noticed the loss of its partitions.
func (v *deliveryViolations) checkOwners(history []deliveryEvent, traits deliveryTraits) {
	exempt := map[string]bool{}
	for _, e := range history {
		if e.kind == memberStalled || e.kind == memberFailed {
			exempt[e.actor] = true
		}
	}
	running := map[string]bool{}
	owned := map[string]map[int32]bool{}
	processor := map[logPosition]deliveryEvent{}
	latest := map[int32]deliveryEvent{}
	down := false
	for _, e := range history {
		switch e.kind {
		case memberStarted:
			running[e.actor] = true
			owned[e.actor] = map[int32]bool{}
			exempt[e.actor] = exempt[e.actor] || down
		case memberLeft:
			delete(running, e.actor)
		case memberCrashed:
			exempt[e.actor] = true
		case nodeDown, nodeUp:
			down = e.kind == nodeDown
			maps.Copy(exempt, running)
		case topicRecreated:
			clear(processor)
			clear(latest)
		case memberAssigned, memberRevoked:
			owned[e.actor][e.partition] = e.kind == memberAssigned
		case groupSettled:
			for member := range running {
				for partition, last := range latest {
					if owned[member][partition] && !exempt[member] && !exempt[last.actor] && last.actor != member {
						v.add(ruleLossReported, e, "%s has no revocation, but %v", member, last)
					}
				}
			}
		case memberProcessed:
			if traits.announces && !owned[e.actor][e.partition] {
				v.add(ruleAssignedFirst, e, "")
			}
			if exempt[e.actor] {
				continue
			}
			earlier, conflict := processor[e.position()]
			if last, ok := latest[e.partition]; ok && !conflict && !traits.piped && last.offset > e.offset {
				earlier, conflict = last, true
			}
			if conflict && !exempt[earlier.actor] {
				v.add(ruleOneOwner, e, "after %v", earlier)
			}
			processor[e.position()] = e
			latest[e.partition] = e
		}
	}
}

// summary has a line for each rule, producer and error: the first violation, and the number of all.
func (v deliveryViolations) summary() []string {
	type class struct{ rule, producer, detail string }
	counts := map[class]int{}
	first := map[class]deliveryViolation{}
	for _, one := range v {
		c := class{rule: one.rule, detail: fmt.Sprintf("%.40s", one.event.detail)}
		if one.event.id != "" && one.event.kind != memberProcessed {
			c.producer = one.event.actor
		}
		if counts[c]++; counts[c] == 1 {
			first[c] = one
		}
	}
	var lines []string
	for c, one := range first {
		lines = append(lines, fmt.Sprintf("%s, %d times, first: %v: %s", one.rule, counts[c], one.event, cmp.Or(one.evidence, "-")))
	}
	slices.Sort(lines)
	return lines
}
