package doctor

import "fmt"

// importedFindings reports a broker's progress in verifying the segments imported from Apache Kafka.
func importedFindings(a *advertised) (list []Finding) {
	if a.seen == nil || a.seen.Answer == nil {
		return nil
	}
	for _, d := range a.seen.Answer.Imported {
		f := importedFinding(d)
		f.Subject = fmt.Sprintf("broker %d, %s", a.member.ID, d.Dir)
		list = append(list, f)
	}
	return list
}

func importedFinding(d Imported) Finding {
	switch {
	case d.Damaged > 0:
		return Finding{Severity: Problem, What: fmt.Sprintf("%d of %d segments imported from Apache Kafka have corrupt records", d.Damaged, d.Segments),
			Why: "these records can't be read from this broker",
			Do:  "the broker's log names topics and offsets. They are repaired from an in-sync replica; without one, delete the records up to the last corrupt offset, which also loses the intact ones before it"}
	case d.Unchecked > 0:
		return Finding{Severity: Warning,
			What: fmt.Sprintf("%d of %d segments imported from Apache Kafka are not checked yet (%d MiB)", d.Unchecked, d.Segments, (d.UncheckedBytes+1<<20-1)>>20),
			Why:  "corruption in them is not detected yet, and `streambus import finish` needs the check",
			Do:   "wait: the broker checks them at the rate of log.scrub.bytes.per.second, unless that is 0"}
	case d.Unfinished:
		return Finding{Severity: OK, What: "all segments imported from Apache Kafka are checked; retention frees their space after `streambus import finish`, which deletes Kafka's files"}
	}
	return Finding{Severity: OK, What: "all segments imported from Apache Kafka are checked"}
}
