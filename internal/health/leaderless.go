package health

import (
	"fmt"
	"slices"
	"strings"
)

// Wait is the controller's reason for leaving a partition without a leader.
type Wait struct {
	Reason WaitReason
	// Lost are the brokers whose logs it needs, but which have started without their log directories.
	Lost []int32
	// Temporary is set if the wait ends after leader.election.return.wait.ms.
	Temporary bool
}

// WaitReason mirrors controller.OfflineReason. The zero value leaves it to the other fields of a Partition to explain the wait.
type WaitReason string

// The reasons.
const (
	WaitElecting   WaitReason = "electing"
	WaitCandidate  WaitReason = "no candidate"
	WaitLastLeader WaitReason = "last leader"
	WaitSecondLog  WaitReason = "second log"
	WaitSyncedLog  WaitReason = "synced log"
	WaitAllLogs    WaitReason = "all logs"
)

// The remedies. A finding has those that apply to any of its partitions, in this order.
const (
	remedyStart   = "Start the brokers that they wait for, or repair their disks, which loses nothing"
	remedyRemount = "Restart a broker that has lost its log with its original disk"
	remedyWait    = "A temporary wait ends by itself after `leader.election.return.wait.ms`"
	remedyTrust   = "Where they wait for a second log and no disk was restored from a snapshot, " +
		"`streambus config set broker --default leader.election.trust.crashed.replicas=true` elects the running replica, and loses no committed record"
	remedyElecting = "An election normally takes a second. If it lasts, look for corrupt records in the logs of the replicas' nodes"
	remedyUnclean  = "Only if the logs that they wait for are permanently lost, `streambus partition elect TOPIC:PARTITION --type unclean` is the last resort: " +
		"it elects the most complete running replica, so start all others first, and may lose records"
)

var remedyOrder = []string{remedyStart, remedyRemount, remedyWait, remedyTrust, remedyElecting, remedyUnclean}

// wait returns p.Wait, or its closest equivalent if the snapshot has none.
func (p *Partition) wait() Wait {
	running := func(id int32) bool { return !slices.Contains(p.Awaited, id) }
	crashed := func(id int32) bool { return running(id) && !slices.Contains(p.Stale, id) }
	switch {
	case p.Wait.Reason != "":
		return p.Wait
	case !slices.ContainsFunc(p.Unproven, running):
		return Wait{Reason: WaitCandidate}
	case !slices.ContainsFunc(p.Unproven, crashed):
		return Wait{Reason: WaitAllLogs}
	case len(p.ReliedOn) > 0:
		return Wait{Reason: WaitSyncedLog}
	}
	return Wait{Reason: WaitSecondLog}
}

// checkLeaderless explains what a partition without a leader waits for. unserved has the reasons why replicas are offline.
func (fs *findings) checkLeaderless(t *Topic, p *Partition, unserved map[replica]string) {
	w := p.wait()
	var faults string
	for _, id := range p.Replicas {
		if reason, offline := unserved[replica{t.Name, p.ID, id}]; offline {
			faults += fmt.Sprintf("; broker %d cannot serve it: %s", id, reason)
		}
	}
	detail := fmt.Sprintf("replicas %v", p.Replicas)
	if awaited := p.awaitedDetail(w); awaited != "" {
		detail += ", " + awaited + p.waitCause(w)
	}
	fs.add(partitionOffline, t.partitionObject(p), "%s%s", detail, faults)
	fs.outage.attribute(partitionOffline, p.Replicas...)
	fs.addRemedies(partitionOffline, p.remedies(w))
	if w.Reason == WaitSecondLog || w.Reason == WaitSyncedLog || w.Reason == WaitAllLogs {
		fs.add(replicaUnproven, t.partitionObject(p), "%s%s", p.awaitedDetail(w), p.waitCause(w))
		fs.addRemedies(replicaUnproven, p.remedies(w))
	}
}

func (p *Partition) awaitedDetail(w Wait) string {
	var parts []string
	if len(p.Awaited) > 0 {
		parts = append(parts, brokerList(p.Awaited))
	}
	if len(w.Lost) > 0 {
		parts = append(parts, "the lost log of "+brokerList(w.Lost))
	}
	switch {
	case len(parts) > 0 && w.Temporary:
		return "waits temporarily for " + strings.Join(parts, " and ")
	case len(parts) > 0:
		return "waits for " + strings.Join(parts, " and ")
	case w.Reason == WaitCandidate:
		return ""
	}
	return "waits for the logs of the running replicas"
}

func (p *Partition) waitCause(w Wait) string {
	running := slices.DeleteFunc(slices.Clone(p.Unproven), func(id int32) bool { return slices.Contains(p.Awaited, id) })
	switch w.Reason {
	case WaitCandidate:
		if len(p.Unproven) == 0 && len(p.Awaited)+len(w.Lost) < len(p.Replicas) {
			return ": the others left the ISR earlier, or may have lost records"
		}
	case WaitLastLeader:
		return ": it may have led last, and have acks=1 records that the others lack"
	case WaitSecondLog:
		return ": " + brokerList(running) + " crashed while in sync, which looks the same as a restored snapshot, so it needs a second log"
	case WaitSyncedLog:
		return ": " + brokerList(running) + " crashed and may lack unsynced records"
	case WaitAllLogs:
		if !slices.ContainsFunc(running, func(id int32) bool { return slices.Contains(p.Stale, id) }) {
			return ": the metadata was restored, so any replica may be the most complete"
		}
		return ": " + brokerList(running) + " started from an older copy of the disk or discarded corrupt records, and is never trusted"
	}
	return ""
}

func (p *Partition) remedies(w Wait) (remedies []string) {
	for remedy, applies := range map[string]bool{
		remedyStart:    len(p.Awaited) > 0 || w.Reason == WaitCandidate && len(w.Lost) == 0,
		remedyRemount:  len(w.Lost) > 0,
		remedyWait:     w.Temporary,
		remedyTrust:    w.Reason == WaitSecondLog,
		remedyElecting: w.Reason == WaitElecting,
		remedyUnclean:  !w.Temporary,
	} {
		if applies {
			remedies = append(remedies, remedy)
		}
	}
	return remedies
}

// addRemedies replaces the next step of a finding by the remedies of its objects so far.
func (fs *findings) addRemedies(c *Check, remedies []string) {
	known := fs.remedies[c]
	if !slices.ContainsFunc(remedies, func(r string) bool { return !slices.Contains(known, r) }) {
		return
	}
	all := slices.DeleteFunc(slices.Clone(remedyOrder), func(r string) bool { return !slices.Contains(known, r) && !slices.Contains(remedies, r) })
	fs.remedies[c] = all
	fs.byCheck[c].NextStep = strings.Join(all, ". ")
}

func brokerList(ids []int32) string {
	if len(ids) == 1 {
		return fmt.Sprintf("broker %d", ids[0])
	}
	return fmt.Sprintf("brokers %v", ids)
}
