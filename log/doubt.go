package log

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// Accepting corruption destroys the evidence: once the file is sealed, the next startup finds nothing wrong, and a log
// that has lost its last records looks complete. So the consequences are stored in meta.properties before the first
// loss is accepted, and stay there until the caller has dealt with them.
//
// An only replica is a log without a copy on another broker (Options.OnlyReplicas). It is in doubt if it may have lost
// records.
const (
	// noteLostRecords is set until the controller knows that this broker's replicas may be incomplete.
	noteLostRecords = "streambus.lost.records"
	// noteInDoubt lists the logs that are in doubt.
	noteInDoubt = "streambus.logs.in.doubt"
)

// LostRecords reports whether Open has accepted corruption since the last call of ClearLostRecords.
func (d *Directory) LostRecords() bool { return d.Note(noteLostRecords) != "" }

// ClearLostRecords resets LostRecords.
func (d *Directory) ClearLostRecords() error { return d.SetNote(noteLostRecords, "") }

// InDoubt returns the logs of Options.OnlyReplicas that may have lost records to corruption. Such a log may end early, or be missing
// altogether. It must not be served, because it would assign the lost offsets again.
func (d *Directory) InDoubt() (ids []kafkaproto.TopicPartition) {
	for name := range strings.SplitSeq(d.Note(noteInDoubt), ",") {
		if id, ok := parseLogID(name); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

// SetInDoubt durably replaces the result of InDoubt.
func (d *Directory) SetInDoubt(ids []kafkaproto.TopicPartition) error {
	var names []string
	for _, id := range slices.SortedFunc(slices.Values(ids), tp.Compare) {
		names = append(names, id.String())
	}
	return d.SetNote(noteInDoubt, strings.Join(slices.Compact(names), ","))
}

// record durably stores that records are lost. Which logs are complete is known only at the end of the replay, so until
// then every only replica is in doubt.
func (a *acceptedLoss) record() error {
	if a.recorded {
		return nil
	}
	d := a.e.opts.Directory
	a.recorded = true
	a.wasInDoubt = d.InDoubt()
	if err := d.SetInDoubt(slices.Concat(a.wasInDoubt, a.e.opts.OnlyReplicas)); err != nil {
		return err
	}
	return d.SetNote(noteLostRecords, "true")
}

// narrowDoubt clears the doubt about the only replicas that the replay has proven complete. A log is complete if it has
// no hole, and has a data frame after the last skipped range of unknown logs. Had it lost a frame in such a range, its
// next frame would show an offset gap, which becomes a hole. There is no such proof for a log that has been idle since.
func (a *acceptedLoss) narrowDoubt() error {
	if !a.recorded {
		return nil
	}
	doubt := a.wasInDoubt
	for _, id := range a.e.opts.OnlyReplicas {
		complete := a.lastUnknown == 0 || a.lastFrames[id] > a.lastUnknown
		if l := a.e.lookup(id); l != nil && complete {
			_, hasHole := l.FirstHole()
			complete = !hasHole
		}
		if !complete {
			doubt = append(doubt, id)
		}
	}
	return a.e.opts.Directory.SetInDoubt(doubt)
}
