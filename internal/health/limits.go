package health

import (
	"maps"
	"slices"
)

// maxLimitUsage is the fraction of a limit from which it is reported.
const maxLimitUsage = 0.8

func (fs *findings) checkLimits(n *NodeStatus) {
	for _, name := range slices.Sorted(maps.Keys(n.LimitUsage)) {
		if usage := n.LimitUsage[name]; usage >= maxLimitUsage {
			fs.add(clientLimitNear, n.object(), "%s: %.0f%% of the limit", name, 100*usage)
		}
	}
}
