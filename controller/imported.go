package controller

// BackStep returns the current step of a rollback to Apache Kafka (`streambus import back`), or "" if none is in
// progress. No partition accepts writes during any step. It always returns "" in a cluster that was not imported.
func (img *Image) BackStep() string {
	if img.Config(OriginConfig, "") == nil {
		return ""
	}
	return img.Config(BrokerConfig, "")["import.back.step"]
}
