package log

// Repair corrects transaction state that contradicts the records of a log. Releases up to 8e9ee6e could store such state. Call it after
// opening the log and before the first append. A failure is reported as Events.Trouble and leaves the log as it was.
func Repair(l *Log) {
	if l.Ends().Written == 0 {
		return
	}
	if err := repairAborted(l); err != nil {
		l.e.trouble("repair aborted transactions of "+l.id.String(), l.e.indexDamage(err))
	}
}

// repairAborted removes aborted transactions from the index whose markers compaction has emptied. They would hide the later records of
// their producers from read_committed consumers.
func repairAborted(l *Log) error {
	e := l.e
	end, err := cleanedEnd(l, 0, l.Ends().Written)
	if err != nil {
		return err
	}
	aborted, _, err := l.sealedAborted(0, end, end)
	if err != nil || len(aborted) == 0 {
		return err
	}
	return e.seal.runJob(func() error {
		change := e.seal.newChange()
		if err := change.dropAbortedWithoutMarker(l.id, aborted[0].Last, end); err != nil || len(change.sets) == 0 {
			return err
		}
		return e.index.ingest(change.write())
	})
}
