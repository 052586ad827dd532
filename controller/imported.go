package controller

// BackStep returns the step that `streambus import back` has asked of all nodes, "" if there is none. During any step no partition takes
// writes. It has no effect in a cluster that was not imported.
func (img *Image) BackStep() string {
	if img.Config(OriginConfig, "") == nil {
		return ""
	}
	return img.Config(BrokerConfig, "")["import.back.step"]
}
