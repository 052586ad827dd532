package balance

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AddSizes adds the DescribeLogDirs responses of brokers, by id, to a cluster: their disk usage, and the size of each partition, which is
// that of its largest replica.
func AddSizes(c *Cluster, responses map[int32]*kmsg.DescribeLogDirsResponse) {
	type topicPartition struct {
		topic     string
		partition int32
	}
	sizes := map[topicPartition]int64{}
	for i := range c.Brokers {
		b := &c.Brokers[i]
		resp := responses[b.ID]
		if resp == nil {
			continue
		}
		if len(resp.Dirs) > 0 && !slices.ContainsFunc(resp.Dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return !d.IsCordoned }) {
			b.Cordoned = true
		}
		for _, d := range resp.Dirs {
			if d.TotalBytes > 0 && d.UsableBytes >= 0 { // else an old broker, which does not report them
				b.Size += d.TotalBytes
				b.Used += d.TotalBytes - d.UsableBytes
			}
			for _, t := range d.Topics {
				for _, p := range t.Partitions {
					id := topicPartition{t.Topic, p.Partition}
					sizes[id] = max(sizes[id], p.Size)
				}
			}
		}
	}
	for i := range c.Partitions {
		p := &c.Partitions[i]
		p.Bytes = sizes[topicPartition{p.Topic, p.Number}]
	}
}
