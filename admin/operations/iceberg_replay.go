package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
)

const replayPollInterval = 250 * time.Millisecond

// IcebergReplay is the progress of a replay of dead letters.
type IcebergReplay struct {
	Topic  string               `json:"topic"`
	Replay icebergstatus.Replay `json:"replay"`
}

// ReplayIcebergDeadLetters makes the brokers convert a topic's dead letters again, and waits up to maxWait for the result. With 0 it returns
// at once. The brokers finish the replay even if the wait fails. It needs ALTER_CONFIGS on the topic, and DESCRIBE to wait.
func ReplayIcebergDeadLetters(ctx context.Context, t Target, topic string, maxWait time.Duration) (*IcebergReplay, error) {
	if topic == "" || maxWait < 0 {
		return nil, Usagef("a replay needs a topic, and a wait that is not negative")
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	request, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var resp icebergstatus.AlterResponse
	if err := extension.IcebergAlter.Do(request, client, icebergstatus.AlterRequest{Topic: topic, Action: icebergstatus.ReplayLetters}, &resp); err != nil {
		return nil, err
	}
	result := &IcebergReplay{Topic: topic, Replay: icebergstatus.Replay{ID: resp.Replay}}
	if maxWait == 0 {
		return result, nil
	}
	ctx, cancel = context.WithTimeout(ctx, maxWait)
	defer cancel()
	if err := result.await(ctx, client); err != nil {
		return result, fmt.Errorf("the replay has not finished; the brokers continue it, and `streambus iceberg status %s` shows its progress: %w", topic, err)
	}
	if result.Replay.Skipped > 0 {
		return result, fmt.Errorf("%d dead letters were skipped: their files are unreadable, or another engine has changed them", result.Replay.Skipped)
	}
	return result, nil
}

// await keeps polling through broker failures, and returns the last one if ctx ends.
func (r *IcebergReplay) await(ctx context.Context, client *kgo.Client) error {
	var problem error
	for {
		select {
		case <-ctx.Done():
			return cmp.Or(problem, context.Cause(ctx))
		case <-time.After(replayPollInterval):
		}
		var resp icebergstatus.Response
		err := extension.IcebergStatus.Do(ctx, client, icebergstatus.Request{Topics: []string{r.Topic}}, &resp)
		if kind, _ := extension.BrokerError(err); kind != nil && (!kind.Retriable || errors.Is(err, kerr.UnknownTopicOrPartition)) {
			return err
		}
		if ctx.Err() == nil {
			problem = cmp.Or(err, IcebergTopics(resp.Topics).Err())
		}
		for _, t := range resp.Topics {
			if t.Replay != nil && t.Replay.ID >= r.Replay.ID {
				r.Replay = *t.Replay
			}
		}
		if r.Replay.Done {
			return nil
		}
	}
}
