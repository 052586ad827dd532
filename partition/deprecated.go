package partition

// Leads reports whether this node leads the partition.
//
// Deprecated: Use the Leading field of [Partition.Status].
func (p *Partition) Leads() bool { return p.Status().Leading }
