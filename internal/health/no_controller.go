package health

import "slices"

var partitionAwaitsController = &Check{"partition_awaits_controller", Critical, "Partitions reject writes until a controller can change their leader or ISR",
	"Start or reconnect the controllers, or the brokers that are named. Service resumes by itself", "NoController"}

// checkAwaitsController reports a partition that has a leader in the metadata, and is unavailable in a way that a controller would repair.
// suspended has the partitions whose leaders say that they reject writes.
func (fs *findings) checkAwaitsController(c *Cluster, nodes map[int32]*NodeStatus, suspended map[replica]string, t *Topic, p *Partition) {
	if reason, ok := suspended[replica{t.Name, p.ID, p.Leader}]; ok {
		fs.add(partitionAwaitsController, t.partitionObject(p), "its leader, broker %d, %s; ISR %v", p.Leader, reason, p.ISR)
		return
	}
	if c.Controller != NoNode {
		return
	}
	down := slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool { return nodes[id] != nil && nodes[id].running() })
	switch {
	case slices.Contains(down, p.Leader):
		fs.add(partitionAwaitsController, t.partitionObject(p), "its leader, broker %d, is down or unreachable: reads fail too", p.Leader)
	case len(down) > 0:
		fs.add(partitionAwaitsController, t.partitionObject(p), "brokers %v are down or unreachable and still in the ISR: acks=all writes time out", down)
	}
}
