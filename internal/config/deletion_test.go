package config

import (
	"strings"
	"testing"
)

func TestDeletionDeadlineWithoutExpiryDelayWarns(t *testing.T) {
	for set, warns := range map[string]bool{
		"log.deletion.deadline.ms=86400000":                                true,
		"log.deletion.deadline.ms=3600000 log.deletion.expiry.delay.ms=0":  false,
		"log.deletion.deadline.ms=3600000 log.deletion.expiry.delay.ms=-1": false,
		"log.deletion.expiry.delay.ms=1000":                                false,
	} {
		_, warnings, err := Load(Sources{Set: strings.Fields(set)})
		if err != nil || (len(warnings) > 0) != warns || warns && !strings.Contains(warnings[0].Text, "log.deletion.expiry.delay.ms") {
			t.Errorf("%s: %v, %v", set, warnings, err)
		}
	}
}
