package kerberos

import (
	"fmt"
	"slices"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"
)

// aesTypes are the supported encryption types, in a client's order of preference.
var aesTypes = []int32{
	etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA384_192, etypeID.AES128_CTS_HMAC_SHA256_128,
}

// checkEncryptionType rejects everything but AES. what names the ticket or key that has the type.
func checkEncryptionType(what string, id int32) error {
	if slices.Contains(aesTypes, id) {
		return nil
	}
	name := fmt.Sprint("encryption type ", id)
	switch id {
	case etypeID.RC4_HMAC, etypeID.RC4_HMAC_EXP:
		name = "RC4"
	case etypeID.DES_CBC_CRC, etypeID.DES_CBC_MD4, etypeID.DES_CBC_MD5:
		name = "DES"
	case etypeID.DES3_CBC_SHA1_KD:
		name = "triple DES"
	}
	return fmt.Errorf("%s uses %s, which is not supported: enable AES for the principal in the KDC", what, name)
}

// parseKeytab discards the library's errors, because they quote the file with its keys.
func parseKeytab(data []byte) (_ *keytab.Keytab, err error) {
	defer recoverAs(errMalformedKeytab, &err)
	table := keytab.New()
	if table.Unmarshal(data) != nil {
		return nil, errMalformedKeytab
	}
	return table, nil
}

// keysOf returns all versions of a principal's AES keys, or an error if there is none.
func keysOf(table *keytab.Keytab, principal Name) ([]types.EncryptionKey, error) {
	var keys []types.EncryptionKey
	var others []string
	var unsupported error
	for _, e := range table.Entries {
		if name := (Name{e.Principal.Components, e.Principal.Realm}); !name.equal(principal) {
			others = append(others, name.String())
		} else if err := checkEncryptionType("the key of "+name.String(), e.Key.KeyType); err != nil {
			unsupported = err
		} else {
			keys = append(keys, e.Key)
		}
	}
	switch {
	case len(keys) > 0:
		return keys, nil
	case unsupported != nil:
		return nil, unsupported
	}
	slices.Sort(others)
	return nil, fmt.Errorf("no key for %s; found keys for %q", principal, slices.Compact(others))
}
