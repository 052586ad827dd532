package controller

// backStepKey is the cluster-wide broker config that holds the step of a rollback.
const backStepKey = "import.back.step"

// BackStep returns the current step of a rollback to Apache Kafka (`streambus import back`), or "" if none is in
// progress. No partition accepts writes during any step. It always returns "" in a cluster that was not imported.
func (img *Image) BackStep() string {
	if img.Config(OriginConfig, "") == nil {
		return ""
	}
	return img.Config(BrokerConfig, "")[backStepKey]
}

// restoreOrigin keeps the origin, and ends a rollback that was in progress at the restore point of a full restore. The
// restored nodes lack Kafka's directories, so they could never complete it, and would reject writes.
//
// If the nodes keep their directories, Kafka's may already have been changed. The step then stays, as it does across a
// restart, until the operator repeats or cancels the rollback.
func restoreOrigin(r restoreInput) []Event {
	if !r.full() || r.img.BackStep() == "" {
		return nil
	}
	return []Event{&ConfigChanged{Resource: ConfigResource{Kind: BrokerConfig}, Key: backStepKey}}
}
