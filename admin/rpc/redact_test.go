package rpc

import "testing"

func TestRedactText(t *testing.T) {
	for text, want := range map[string]string{
		`https://me:p@ss@host/a@b`:            `https://[hidden]@host/a@b`,
		`https://me:it's@host`:                `https://[hidden]@host`,
		`url=s3://key:s3cret@bucket a=b`:      `url=s3://[hidden]@bucket a=b`,
		`my.password=s3cret a=b`:              `my.password=[hidden] a=b`,
		`password="s3\"cret" a="b"`:           `password=[hidden] a="b"`,
		`password='s3 cret' a='b'`:            `password=[hidden] a='b'`,
		`msg="password=\"s3 cret\" a=\"b\";"`: `msg="password=[hidden] a=\"b\";"`,
		`msg="password=\"s3\\\"cret\";"`:      `msg="password=[hidden];"`,
	} {
		if got := redactText([]byte(text)); string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestRedactJSONKeepsTheStructure(t *testing.T) {
	for text, want := range map[string]string{
		`{"apiKey": "s3\"cret", "a": "b"}`:       `{"apiKey": "[hidden]", "a": "b"}`,
		`{"value": "password=\"s3 cret\";"}`:     `{"value": "password=[hidden];"}`,
		`["password=\"never closed"]`:            `["password=[hidden]"]`,
		`["https://host","me@host"]`:             `["https://host","me@host"]`,
		`["https://me:s3cret@host"]`:             `["https://[hidden]@host"]`,
		`{"group": "tokens:", "state": "Empty"}`: `{"group": "tokens:", "state": "Empty"}`,
		`{"password-resets": [0, 1]}`:            `{"password-resets": [0, 1]}`,
	} {
		if got := redactJSON([]byte(text)); string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
