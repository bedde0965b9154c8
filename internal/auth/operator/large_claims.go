package operator

import (
	"cmp"
	"slices"

	"github.com/nats-io/jwt/v2"

	"weir/internal/protocol/subject"
)

// fewEntries is the number of imports and exports up to which the library validates them together.
const fewEntries = 64

// validateAccount accepts the same claims as their method Validate. That method compares each
// service import and each export with all others, which takes seconds for thousands. So it gets
// each of them only together with an earlier one that it clashes with, which an index finds.
func validateAccount(c *jwt.AccountClaims, result *jwt.ValidationResults) {
	if len(c.Imports)+len(c.Exports) <= fewEntries {
		c.Validate(result)
		return
	}
	if slices.Contains(c.Imports, nil) || slices.Contains(c.Exports, nil) {
		result.AddError("an import or export is null")
		return
	}
	rest := *c
	rest.Imports, rest.Exports = nil, nil
	rest.Validate(result)
	validateCounts(c, result)
	imported, exported := clashes{}, clashes{}
	for i, im := range c.Imports {
		part := jwt.Imports{im}
		if im.IsService() {
			if other, ok := imported.add(im.Account, cmp.Or(jwt.Subject(im.GetTo()), im.LocalSubject.ToSubject(), im.Subject), i); ok {
				part = jwt.Imports{c.Imports[other], im}
			}
		}
		part.Validate(c.Subject, result)
	}
	for i, e := range c.Exports {
		part := jwt.Exports{e}
		if other, ok := exported.add(e.Type.String(), e.Subject, i); ok {
			part = jwt.Exports{c.Exports[other], e}
		}
		part.Validate(result)
	}
}

// validateCounts applies the operator's limits for imports and exports.
func validateCounts(c *jwt.AccountClaims, result *jwt.ValidationResults) {
	if n := int64(len(c.Imports)); c.Limits.Imports != jwt.NoLimit && n > c.Limits.Imports {
		result.AddError("the account has %d imports, and its limit is %d", n, c.Limits.Imports)
	}
	if c.Limits.Exports == jwt.NoLimit {
		return
	}
	if n := int64(len(c.Exports)); n > c.Limits.Exports {
		result.AddError("the account has %d exports, and its limit is %d", n, c.Limits.Exports)
	}
	if !c.Limits.WildcardExports && slices.ContainsFunc(c.Exports, func(e *jwt.Export) bool { return e.Subject.HasWildCards() }) {
		result.AddError("the account exports a wildcard, which its limits forbid")
	}
}

// clashes has groups of subjects, in which no subject may contain another.
type clashes map[string]subject.Index[placedSubject]

type placedSubject struct {
	subject  jwt.Subject
	position int
}

// add adds a subject to a group, and returns the position of an earlier one that it clashes with.
func (c clashes) add(group string, s jwt.Subject, position int) (other int, ok bool) {
	if c[group] == nil {
		c[group] = subject.NewIndex[placedSubject]()
	}
	pattern := string(s)
	if !subject.Valid(pattern) {
		pattern = ">" // so that it is compared with all
	}
	c[group].Overlapping(pattern, func(_, _ string, earlier placedSubject) bool {
		other, ok = earlier.position, s.IsContainedIn(earlier.subject) || earlier.subject.IsContainedIn(s)
		return !ok
	})
	c[group].Insert(pattern, "", placedSubject{s, position})
	return other, ok
}
