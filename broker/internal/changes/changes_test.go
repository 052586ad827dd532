package changes

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLinkDetailHasFiltersAndNoSecret(t *testing.T) {
	t.Parallel()
	body := `{"source":{"bootstrap":["a:1"],"password":"x"},"back":{"bootstrap":["b:1"],"password":"x"},"settings":{"exclude_topics":"t.*"}}`
	const want = `force=false; source "a:1"; back "b:1"; exclude-topics "t.*"`
	if got := DescribeLink("create l", []byte(body), 0).Changes[0].Detail; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestURLCredentialsAreHidden(t *testing.T) {
	t.Parallel()
	const name = "listener.name.client.sasl.oauthbearer.jwks.endpoint.url"
	url := "https://user:p@ss@example.com/keys"
	l := newList()
	l.settings("1", 0, kmsg.ConfigResourceTypeBroker, []setting{{kmsg.IncrementalAlterConfigOpSet, name, &url}})
	const want = "SET BROKER " + name + `="https://[hidden]@example.com/keys"`
	if got := l.Changes[0].Detail; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
