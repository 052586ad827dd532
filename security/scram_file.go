package security

import (
	"encoding/json"
	"fmt"

	"github.com/streambus/streambus/internal/config"
)

// ScramBootstrapFile is the file in the first log directory in which `kafka-storage format --add-scram` stores the initial users of a cluster.
// log/docs/format/meta.md describes it.
const ScramBootstrapFile = "bootstrap.scram"

const scramFileVersion = 1

type scramFile struct {
	Version int             `json:"version"`
	Users   []scramFileUser `json:"users"`
}

type scramFileUser struct {
	Name       string `json:"name"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"storedKey"`
	ServerKey  []byte `json:"serverKey"`
}

// EncodeScramUsers returns the content of a ScramBootstrapFile. It has the keys of RFC 5802, and no passwords.
func EncodeScramUsers(users []ScramUser) ([]byte, error) {
	file := scramFile{Version: scramFileVersion}
	for _, u := range users {
		c := u.Credential
		file.Users = append(file.Users, scramFileUser{
			Name: u.Name, Mechanism: u.Mechanism.String(), Iterations: c.Iterations,
			Salt: c.Salt, StoredKey: []byte(c.StoredKey.Reveal()), ServerKey: []byte(c.ServerKey.Reveal()),
		})
	}
	return json.Marshal(file)
}

// DecodeScramUsers reverses EncodeScramUsers.
func DecodeScramUsers(data []byte) ([]ScramUser, error) {
	var file scramFile
	if err := json.Unmarshal(data, &file); err != nil {
		return nil, err
	}
	if file.Version != scramFileVersion {
		return nil, fmt.Errorf("unsupported version %d", file.Version)
	}
	var users []ScramUser
	for _, u := range file.Users {
		m, _ := ScramMechanismNamed(u.Mechanism)
		if !m.Known() || u.Name == "" || u.Iterations < MinScramIterations || len(u.StoredKey) != m.hash()().Size() || len(u.ServerKey) != len(u.StoredKey) {
			return nil, fmt.Errorf("invalid credential of user %q", u.Name)
		}
		users = append(users, ScramUser{Name: u.Name, Mechanism: m, Credential: ScramCredential{
			Salt: u.Salt, Iterations: u.Iterations, StoredKey: config.NewSecret(string(u.StoredKey)), ServerKey: config.NewSecret(string(u.ServerKey)),
		}})
	}
	return users, nil
}
