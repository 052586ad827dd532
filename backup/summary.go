package backup

import (
	"context"
	"time"
)

// Summary says what a backup has.
type Summary struct {
	Cluster    string    `json:"cluster"`
	Oldest     time.Time `json:"oldest"` // moment to which the cluster can be restored
	Newest     time.Time `json:"newest"`
	Moments    int       `json:"moments"`
	Brokers    int       `json:"brokers"`
	Topics     int       `json:"topics"`
	Partitions int       `json:"partitions"`
	Bytes      int64     `json:"bytes"`
}

// Summary describes the backup.
func (c *Catalog) Summary(ctx context.Context) (Summary, error) {
	newest, err := c.Point(ctx, time.Time{})
	if err != nil {
		return Summary{}, err
	}
	s := Summary{
		Cluster: c.Cluster, Newest: newest.At, Bytes: c.bytes, Topics: newest.image.NumTopics(), Partitions: newest.image.NumPartitions(),
	}
	for range newest.image.Brokers() {
		s.Brokers++
	}
	for _, at := range c.times {
		image, err := c.image(ctx, at)
		if err != nil {
			return s, err
		}
		if image == nil || !c.whole(at, image) {
			continue
		}
		if s.Moments++; s.Moments == 1 {
			s.Oldest = timeOf(at)
		}
	}
	return s, nil
}
