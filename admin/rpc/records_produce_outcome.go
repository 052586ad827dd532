package rpc

import (
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/admin/internal/delivery"
)

// produceOutcome counts the results of a produce call. As an error, it describes the call as a whole: it is retriable if any failure is,
// and may be stored if any record is or may be.
type produceOutcome struct {
	stored, failed int64
	inDoubt        bool                   // a failed record may be stored
	example        *delivery.ProduceError // the first retriable failure, or else the first failure
	exampleNumber  int64
}

// add counts the result of a record, which is nil or an error of the producer.
func (o *produceOutcome) add(number int64, err error) {
	if err == nil {
		o.stored++
		return
	}
	failure := err.(*delivery.ProduceError)
	o.failed++
	o.inDoubt = o.inDoubt || failure.MayBeStored
	if o.example != nil {
		if o.example.Code.Retriable || !failure.Code.Retriable {
			return
		}
	}
	o.example = failure
	o.exampleNumber = number
}

// err returns nil if no record has failed.
func (o *produceOutcome) err() error {
	if o.failed == 0 {
		return nil
	}
	return o
}

// interrupted returns the error of a stream that ended before its input did.
func (o *produceOutcome) interrupted(cause error) error {
	if o.failed == 0 && o.stored > 0 {
		return errors.Join(cause, storedRecords(o.stored))
	}
	return errors.Join(cause, o.err())
}

func (o *produceOutcome) Error() string {
	reason := strings.TrimPrefix(o.example.Error(), o.example.Code.Message+": ")
	return fmt.Sprintf("%d of %d records failed; record %d: %s", o.failed, o.stored+o.failed, o.exampleNumber, reason)
}

func (o *produceOutcome) Unwrap() error {
	return &delivery.ProduceError{Code: o.example.Code, Message: o.example.Message, MayBeStored: o.inDoubt || o.stored > 0}
}

// storedRecords counts the records of an interrupted stream, so that its error does not read as if nothing was stored.
type storedRecords int64

func (n storedRecords) Error() string {
	return fmt.Sprintf("records stored before this error: %d", int64(n))
}
