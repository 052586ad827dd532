package operations

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestWatchEndsACommandOnlyIfItsLoginHasEnded(t *testing.T) {
	rejected := kerr.SaslAuthenticationFailed
	for _, c := range []struct {
		connects []error // one for each rejectionGrace
		want     string
	}{
		{[]error{LoginEndedError("not logged in")}, "not logged in"},
		{[]error{rejected, rejected}, "rejected the token"},
		{[]error{rejected, nil, rejected}, ""},
		{[]error{errors.New("the provider is down"), errors.New("the provider is down")}, ""},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			ctx, target, finish := watchLogin(t.Context(), Target{SASL: SASL{Mechanism: "OAUTHBEARER", Password: "token"}})
			client, err := kgo.NewClient(append(target.Options, kgo.DisableClientMetrics())...)
			if err != nil {
				t.Fatal(err)
			}
			watch := reflect.ValueOf(client.OptValue(kgo.WithHooks)).Index(0).Interface().(kgo.HookBrokerConnect)
			client.Close()
			for _, err := range c.connects {
				watch.OnBrokerConnect(kgo.BrokerMetadata{}, 0, nil, err)
				time.Sleep(rejectionGrace)
			}
			stopped := ctx.Err() != nil
			if err := finish(nil); stopped != (c.want != "") || (err != nil) != stopped || stopped && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v: stopped = %v with %v, want %q", c.connects, stopped, err, c.want)
			}
			if err := finish(rejected); c.connects[0] == rejected && !strings.Contains(err.Error(), "rejected the token") {
				t.Errorf("%v: a command that fails by itself reports %v", c.connects, err)
			}
		})
	}
}
