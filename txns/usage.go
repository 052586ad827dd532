package txns

// Usage requests the estimated memory of each transactional id. The response is a map[string]int64 of bytes by id.
type Usage struct{}

func (m *Machine) usage() map[string]int64 {
	const idBytes, partitionBytes = 320, 24
	usage := make(map[string]int64, len(m.all))
	for id, t := range m.all {
		usage[id] = int64(idBytes + len(id) + partitionBytes*len(t.partitions))
	}
	return usage
}
