package classic

// state is the rebalance state of a classic group (see rebalance.go). Kafka's Dead state is not needed, because a
// deleted group is removed from the machine.
type state uint8

const (
	empty state = iota
	preparingRebalance
	completingRebalance
	stable
)

func (s state) String() string {
	switch s {
	case empty:
		return "Empty"
	case preparingRebalance:
		return "PreparingRebalance"
	case completingRebalance:
		return "CompletingRebalance"
	}
	return "Stable"
}
