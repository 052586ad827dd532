package kafkaimport

import (
	"errors"
	"fmt"
)

var (
	// ErrDamaged: the bytes are not what Kafka writes.
	ErrDamaged = errors.New("damaged")
	// ErrUnsupported: Kafka has something without a counterpart here. It is refused, because dropping it could open or change the cluster.
	ErrUnsupported = errors.New("can't be taken over")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// unsupported names a thing, and what to do about it.
func unsupported(what, remedy string) error {
	return fmt.Errorf("%s %w: %s", what, ErrUnsupported, remedy)
}

const (
	useNewerRelease = "use a newer release of StreamBus"
	changeInKafka   = "change or delete it in Kafka first"
)
