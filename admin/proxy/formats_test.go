package proxy

import "testing"

func TestAcceptNegotiation(t *testing.T) {
	own, other := jsonFormat.contentType(), binaryFormat.contentType()
	for header, want := range map[string]bool{
		"":                 true,
		"*/*":              true,
		"application/*":    true,
		"application/json": true,
		plainType:          true,
		own + ", " + plainType + "; q=0.9, application/json; q=0.8": true,
		other + ", " + own + ";q=0.1":                               true,
		other + ";q=0, */*":                                         true,
		"text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2":      true,
		"Application/Vnd.Kafka.JSON.v2+json; charset=utf-8":         true,
		other:                               false,
		other + ", " + plainType + ";q=0.9": false,
		"*/*, " + own + ";q=0":              false,
		"*/*;q=0":                           false,
		"text/html":                         false,
	} {
		if got := jsonFormat.acceptable([]string{header}); got != want {
			t.Errorf("Accept: %s: got %v", header, got)
		}
	}
	if !jsonFormat.acceptable([]string{"text/html", own}) {
		t.Error("a second Accept header is ignored")
	}
}
