package plan

// Volume is a bound PersistentVolumeClaim of a pod. Sizes are in bytes.
type Volume struct {
	Claim                       string
	Wanted, Requested, Capacity int64
	Progress                    string // the storage driver's last report
	Failed                      bool   // Progress is an error
}

// resize never shrinks a claim. Only the API server can tell whether a storage class allows expansion, because the operator may not read it.
func (s *Snapshot) resize() Step {
	var expand []Action
	next := step(Done, "no volume is smaller than requested")
	for _, v := range s.Volumes {
		switch {
		case v.Capacity >= v.Wanted:
		case v.Requested < v.Wanted:
			expand = append(expand, Expand{v.Claim, v.Wanted})
		case v.Failed:
			next = step(ResizeFailed, "cannot expand %s: %s", v.Claim, v.Progress)
		case next.Reason == Done:
			next = step(Resizing, "expanding %s: %s", v.Claim, v.Progress)
		}
	}
	if len(expand) > 0 {
		return step(Resizing, "expanding %d volumes", len(expand)).with(expand...)
	}
	return next
}
