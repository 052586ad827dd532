package health

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnreportedVerificationsAreUnknown(t *testing.T) {
	c := healthyCluster() // its nodes report no comparisons, like those of an older release
	backUpHourly(c)
	for _, s := range []*StoreVerification{nil, {Deep: StoreRun{Ended: c.Now}, Error: "timeout", Transient: true}} {
		c.StoreVerification = s
		if r := Evaluate(c, Options{}); !r.Healthy || strings.Count(fmt.Sprint(r.Verifications), resultUnknown) != 3 {
			t.Errorf("got %+v", r)
		}
	}
}

func TestFailedVerificationNamesNoHiddenTopic(t *testing.T) {
	c := healthyCluster()
	c.StoreVerification = &StoreVerification{Deep: StoreRun{Ended: c.Now, TopicProblems: map[string]int{"orders": 1}}}
	for _, may := range []bool{false, true} {
		r := Evaluate(c, Options{MayDescribe: func(Kind, string) bool { return may }})
		if checksOf(r.Findings) != "backup_verify_failed" || strings.Contains(fmt.Sprint(r), "orders") != may {
			t.Errorf("may describe: %v, got %+v", may, r)
		}
	}
}
