package operations

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestTransactionalProducerOptionsAreValid(t *testing.T) {
	opts, err := producerOptions(NewSendOptions("a"))
	if err := errors.Join(err, kgo.ValidateOpts(append(opts, kgo.TransactionalID("t"))...)); err != nil {
		t.Error(err)
	}
}
