package txns

// Usage requests the estimated memory use of each transactional ID. The reply is a map[string]int64 from ID to bytes.
type Usage struct{}

func (m *Machine) usage() map[string]int64 {
	const idBytes, partitionBytes = 320, 24
	usage := make(map[string]int64, len(m.transactions))
	for id, t := range m.transactions {
		usage[id] = int64(idBytes + len(id) + partitionBytes*len(t.partitions))
	}
	return usage
}
