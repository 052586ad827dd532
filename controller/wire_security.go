package controller

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
)

// codeInt8 encodes or decodes a value of one of Kafka's enumerations.
func codeInt8[T ~int8](c *coder, v *T) {
	n := int16(*v)
	c.int16(&n)
	if n < -128 || n > 127 {
		c.fail("8-bit number")
		return
	}
	if c.reading {
		*v = T(n)
	}
}

func codeACL(c *coder, a *security.ACL) {
	codeInt8(c, &a.Resource)
	c.str(&a.Name)
	codeInt8(c, &a.Pattern)
	c.str(&a.Principal)
	c.str(&a.Host)
	codeInt8(c, &a.Operation)
	codeInt8(c, &a.Permission)
}

func codeCreateACLs(c *coder, v *CreateACLs) {
	sliceOf(c, &v.ACLs, codeACL)
	sliceOf(c, &v.IDs, (*coder).uuid)
}

func codeCreateACLsResult(c *coder, v *[]CreateACLResult) {
	sliceOf(c, v, func(c *coder, a *CreateACLResult) { codeError(c, &a.Err) })
}

func codeDeleteACLs(c *coder, v *DeleteACLs) {
	sliceOf(c, &v.Filters, func(c *coder, f *security.Filter) {
		codeInt8(c, &f.Resource)
		c.optional(&f.Name)
		codeInt8[kmsg.ACLResourcePatternType](c, &f.Pattern)
		c.optional(&f.Principal)
		c.optional(&f.Host)
		codeInt8(c, &f.Operation)
		codeInt8(c, &f.Permission)
	})
}

func codeDeleteACLsResult(c *coder, v *[]DeleteACLsResult) {
	sliceOf(c, v, func(c *coder, a *DeleteACLsResult) {
		sliceOf(c, &a.Deleted, codeACL)
		codeError(c, &a.Err)
	})
}

func codeAlterScram(c *coder, v *AlterScramCredentials) {
	sliceOf(c, &v.Remove, codeScramUser)
	sliceOf(c, &v.Set, codeScramSet)
}

func codeAlterScramResult(c *coder, v *[]AlterScramResult) {
	sliceOf(c, v, func(c *coder, a *AlterScramResult) {
		c.str(&a.Name)
		codeError(c, &a.Err)
	})
}

func codeCreateToken(c *coder, v *CreateToken) {
	c.uuid(&v.ID)
	codePrincipal(c, &v.Owner)
	codePrincipal(c, &v.Requester)
	sliceOf(c, &v.Renewers, codePrincipal)
	c.int64(&v.Lifetime)
	c.int64(&v.Renewal)
}

func codeRenewToken(c *coder, v *RenewToken) {
	c.str(&v.ID)
	codePrincipal(c, &v.By)
	c.int64(&v.Renewal)
}

func codeExpireToken(c *coder, v *ExpireToken) {
	c.str(&v.ID)
	codePrincipal(c, &v.By)
	c.int64(&v.After)
}

func codeAlterQuotas(c *coder, v *AlterQuotas) {
	sliceOf(c, &v.Entities, func(c *coder, a *AlterQuota) {
		codeQuotaEntity(c, &a.Entity)
		sliceOf(c, &a.Changes, func(c *coder, q *QuotaValue) {
			c.str(&q.Name)
			c.float64(&q.Value)
			c.bool(&q.Remove)
		})
	})
	c.bool(&v.ValidateOnly)
}

func codeAlterQuotasResult(c *coder, v *[]AlterQuotasResult) {
	sliceOf(c, v, func(c *coder, a *AlterQuotasResult) {
		codeQuotaEntity(c, &a.Entity)
		codeError(c, &a.Err)
	})
}
