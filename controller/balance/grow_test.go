package balance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

// Three brokers have 10 GB in topics of unequal sizes, and a fourth one comes.
func TestANewBrokerGetsItsShareOfBytesWithFewCopies(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := Cluster{Brokers: []Broker{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}}}
		for topic, bytes := range []int64{0, 3e8, 8e8, 22e8} {
			count := 24 + r.Int32N(50)
			for n := range count {
				c.Partitions = append(c.Partitions, Partition{
					Topic: fmt.Sprint(topic), Number: n, Replicas: []int32{n % 3, (n + 1) % 3, (n + 2) % 3}, Bytes: bytes / int64(count) * (80 + r.Int64N(40)) / 100,
				})
			}
		}
		moves, _ := Plan(c, Even)
		var copied, sum int64
		for _, m := range moves {
			c.Partitions[slices.IndexFunc(c.Partitions, func(p Partition) bool { return p.Topic == m.Topic && p.Number == m.Partition })].Replicas = m.To
			copied += m.Bytes
		}
		after := newState(c).order
		for _, b := range after {
			sum += b.bytes
		}
		for _, b := range after {
			if share := float64(4*b.bytes) / float64(sum); math.Abs(share-1) > tolerance {
				t.Errorf("seed %d: broker %d has %.2f of the mean", seed, b.ID, share)
			}
		}
		if float64(copied) > 1.2*float64(after[3].bytes) {
			t.Errorf("seed %d: %d bytes are copied for a broker that gets %d", seed, copied, after[3].bytes)
		}
	}
}

// Producers go round the partitions of a topic, and one topic is often much busier than the next. So a new broker must not get neighbours.
func TestANewBrokerGetsAPartOfEachTopic(t *testing.T) {
	const topics, partitions = 20, 48
	c := Cluster{Brokers: []Broker{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}}
	for i := range int32(topics * partitions) {
		c.Partitions = append(c.Partitions, Partition{
			Topic: fmt.Sprintf("t%02d", i/partitions), Number: i % partitions, Replicas: []int32{1 + i%3, 1 + (i+1)%3, 1 + (i+2)%3},
			Bytes: 100<<20 + int64(i), // the sizes are not asked for all in one moment
		})
	}
	moves, _ := Plan(c, Even)
	replicas, leaders := map[string]int{}, map[string]int{}
	for _, m := range moves {
		if slices.Contains(m.To, 4) {
			replicas[m.Topic]++
		}
		if m.To[0] == 4 {
			leaders[m.Topic]++
		}
	}
	for i := range topics {
		name := fmt.Sprintf("t%02d", i)
		if r, l := replicas[name], leaders[name]; r < partitions/2 || r > partitions*7/8 || l < partitions/8 || l > partitions*3/8 {
			t.Errorf("of the %d partitions of %s it gets %d, and leads %d", partitions, name, r, l)
		}
	}
}
