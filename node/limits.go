package node

import "maps"

func (n *Node) limitUsage() map[string]float64 {
	usage := map[string]float64{}
	if n.settings.broker {
		maps.Copy(usage, n.server.LimitUsage())
	}
	if n.http.server != nil {
		maps.Copy(usage, n.http.server.LimitUsage())
	}
	if registry := n.http.registry.service; registry != nil {
		usage["schemas"] = float64(registry.Bytes()) / float64(n.o.Config.Int("schema.registry.max.total.bytes"))
	}
	return usage
}

// producerMemoryShort has a threshold below that of the health check client_limit_near.
func (n *Node) producerMemoryShort() bool {
	select {
	case <-n.ready:
		return n.stats().ProducerBytes > n.settings.budget.memory.ClientState()*2/3
	default:
		return false // the directories are still being opened
	}
}
