package delivery

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// FlushAcks waits for the results of a share consumer's acknowledgements. A single call of kgo's FlushAcks can wait for ever: after a retriable
// error, kgo sends them again only with its next fetch or flush, and it does not fetch while it has records that were not polled.
func FlushAcks(ctx context.Context, client *kgo.Client) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		err := client.FlushAcks(attempt)
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}
