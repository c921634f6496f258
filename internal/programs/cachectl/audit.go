package cachectl

import (
	"context"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/timetext"
)

// verifyAudit checks audit files on this machine, without a server: an auditor should not have to trust one.
func verifyAudit(ctx context.Context, c *call, dirs []string) error {
	done := c.working("verifying the audit log")
	report, err := cache.VerifyAudit(ctx, dirs...)
	done()
	if err != nil {
		return err
	}
	if c.json {
		err = c.printJSON(map[string]any{
			"records": report.Records, "first": timeOrNil(report.First), "last": timeOrNil(report.Last),
			"confirmed": timeOrNil(report.Confirmed), "problems": append([]string{}, report.Problems...), "notes": append([]string{}, report.Notes...),
		})
	} else {
		c.printAudit(&report)
	}
	return yesOrNo(len(report.Problems) == 0, err)
}

func (c *call) printAudit(r *cache.AuditReport) {
	c.printf("%s", plural(int(r.Records), "record"))
	if r.Records > 0 {
		c.printf(" from %s to %s", timetext.Format(r.First), timetext.Format(r.Last))
	}
	if r.Confirmed.IsZero() {
		c.printf("; unconfirmed: at least one node's records have not been witnessed by another node\n")
	} else {
		c.printf("; confirmed by other nodes up to %s\n", timetext.Format(r.Confirmed))
	}
	c.printf("%s\n", plural(len(r.Problems), "problem"))
	for _, p := range r.Problems {
		c.printf("  %s\n", p)
	}
	for _, note := range r.Notes {
		c.printf("note: %s\n", note)
	}
}

// timeOrNil makes null of a time that is not known.
func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}
