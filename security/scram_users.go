package security

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

// ScramUser is a user with a credential, as `kafka-storage format --add-scram` takes them.
type ScramUser struct {
	Name       string
	Mechanism  ScramMechanism
	Credential ScramCredential
}

// ParseScramUsers reads a user from each line: MECHANISM=[name=NAME,password=PASSWORD], with iterations=N and salt=BASE64 if that is wanted,
// and saltedpassword=BASE64 in place of the password. Each call of salt returns new randomness. Errors never show a password.
func ParseScramUsers(text string, salt func() []byte) (users []ScramUser, err error) {
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		u, err := parseScramUser(line, salt)
		if err != nil {
			return nil, err
		}
		users = append(users, u)
	}
	return users, nil
}

func parseScramUser(line string, salt func() []byte) (u ScramUser, err error) {
	name, rest, ok := strings.Cut(line, "=")
	if u.Mechanism, _ = ScramMechanismNamed(name); !ok || !u.Mechanism.Known() {
		return u, fmt.Errorf("the mechanism of a user is not SCRAM-SHA-256 or SCRAM-SHA-512: write MECHANISM=[name=...,password=...]")
	}
	if !strings.HasPrefix(rest, "[") || !strings.HasSuffix(rest, "]") {
		return u, fmt.Errorf("the value after %s= must be in square brackets", name)
	}
	given := map[string]string{}
	for part := range strings.SplitSeq(rest[1:len(rest)-1], ",") {
		key, value, ok := strings.Cut(part, "=")
		if !ok {
			return u, fmt.Errorf("a part of %s=[...] has no equals sign; a password can't have a comma here", name)
		}
		if len(value) >= 2 && strings.HasPrefix(value, `"`) && strings.HasSuffix(value, `"`) {
			value = value[1 : len(value)-1]
		}
		if _, repeated := given[key]; repeated { // of two users on one line, the first would get the password of the second
			return u, fmt.Errorf("%s=[...] repeats a setting: write each user on a line of its own", name)
		}
		given[key] = value
	}
	u.Name = given["name"]
	u.Credential, err = givenCredential(u.Mechanism, given, salt)
	for key := range given {
		switch key {
		case "name", "password", "saltedpassword", "salt", "iterations":
		default:
			err = fmt.Errorf("user %s: unknown setting %q", u.Name, key)
		}
	}
	if err != nil && strings.Contains(u.Name+given["iterations"], "password=") { // the error would quote the password
		err = fmt.Errorf("the settings in %s=[...] must be separated by commas", name)
	}
	if u.Name == "" {
		err = fmt.Errorf("%s=[...] lacks name=", name)
	}
	return u, err
}

func givenCredential(m ScramMechanism, given map[string]string, salt func() []byte) (c ScramCredential, err error) {
	iterations := MinScramIterations
	if text, ok := given["iterations"]; ok {
		n, err := strconv.Atoi(text)
		if err != nil || n < MinScramIterations || n > MaxScramIterations {
			return c, fmt.Errorf("user %s: iterations is %q, but must be a number from %d to %d", given["name"], text, MinScramIterations, MaxScramIterations)
		}
		iterations = n
	}
	var own []byte
	if text, ok := given["salt"]; ok {
		if own, err = base64.StdEncoding.DecodeString(text); err != nil {
			return c, fmt.Errorf("user %s: salt is not base64", given["name"])
		}
	} else {
		own = salt()
	}
	if password, ok := given["password"]; ok {
		return NewScramCredential(m, config.NewSecret(password), own, int32(iterations))
	}
	salted, err := base64.StdEncoding.DecodeString(given["saltedpassword"])
	switch {
	case given["saltedpassword"] == "":
		return c, fmt.Errorf("user %s: password= is missing", given["name"])
	case given["salt"] == "":
		return c, fmt.Errorf("user %s: saltedpassword= needs salt=", given["name"])
	case err != nil:
		return c, fmt.Errorf("user %s: saltedpassword is not base64", given["name"])
	}
	return ScramCredentialOf(m, salted, own, int32(iterations)), nil
}
