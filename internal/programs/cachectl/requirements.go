package cachectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

const requirementsPath = "/api/cluster/requirements"

// requirementsChange has the JSON fields of the requirements that flags change.
type requirementsChange map[string]any

// defineFlags adds the flags of the settings command that concern requirements.
func (change requirementsChange) defineFlags(fs *pflag.FlagSet) {
	define := func(name, usage string, parse func(string) (requirementsChange, error)) {
		parsedFlag(fs, new(string), name, usage, func(text string) (string, error) {
			fields, err := parse(text)
			maps.Copy(change, fields)
			return text, err
		})
	}
	define("require-audit", "require a strict audit log of a `level`: off, admin, writes or all", parseAuditLevel)
	define("require-encryption", "require encryption at rest, or end that: `on` or off", parseEncryption)
	define("request-id-retention", "set the `duration` for which all nodes retain request IDs at least", func(text string) (requirementsChange, error) {
		retention, err := flagvalue.ParseDuration(text)
		return requirementsChange{"request_retention_ns": retention}, err
	})
	define("request-ids-per-shard", "set the `number` of request IDs that each shard can retain at least, or unlimited", func(text string) (requirementsChange, error) {
		if text == "unlimited" {
			text = strconv.Itoa(cache.NoRequestLimit)
		}
		return wholeNumber("requests_per_shard", 1)(text)
	})
	define("max-value-mb", "limit values on nodes without replicas to a `size` in MiB; 0 removes the limit", wholeNumber("max_value_bytes", 1<<20))
	define("max-batch-ops", "limit batches on nodes without replicas to a `number` of operations; 0 removes the limit", wholeNumber("max_batch_ops", 1))
	define("max-batch-mb", "limit batches on nodes without replicas to a `size` in MiB; 0 removes the limit", wholeNumber("max_batch_bytes", 1<<20))
}

// auditLevels are the words for the required audit log. Each level includes those before it.
func auditLevels() []string { return []string{"off", "admin", "writes", "all"} }

func parseAuditLevel(text string) (requirementsChange, error) {
	level := slices.Index(auditLevels(), text)
	if level < 0 {
		return nil, errors.New("expected off, admin, writes or all")
	}
	return requirementsChange{"strict_audit": level >= 1, "audit_writes": level >= 2, "audit_reads": level >= 3}, nil
}

func parseEncryption(text string) (requirementsChange, error) {
	if text != "on" && text != "off" {
		return nil, errors.New("expected on or off")
	}
	return requirementsChange{"encryption": text == "on"}, nil
}

// wholeNumber returns the parser of a field whose flag counts in a unit.
func wholeNumber(field string, unit int64) func(string) (requirementsChange, error) {
	return func(text string) (requirementsChange, error) {
		number, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return nil, errors.New("expected a whole number")
		}
		return requirementsChange{field: int64(number) * unit}, nil
	}
}

// requirements makes a change, unless it is empty, and returns all requirements. They are nil if the server is too old to have any.
func requirements(ctx context.Context, c *call, change requirementsChange) (*cache.Requirements, error) {
	if len(change) > 0 {
		now, _, err := ask[*cache.Requirements](ctx, c, http.MethodPost, requirementsPath, change)
		return now, err
	}
	now, _, err := ask[*cache.Requirements](ctx, c, http.MethodGet, requirementsPath, nil)
	if err != nil && describe(err).Code == "no_route" {
		return nil, nil
	}
	return now, err
}

// describeRequirements returns the lines of the settings command about requirements.
func describeRequirements(r *cache.Requirements) string {
	if r == nil || *r == (cache.Requirements{}) {
		return ""
	}
	level := 0
	for _, required := range []bool{r.StrictAudit, r.AuditWrites, r.AuditReads} {
		if required {
			level++
		}
	}
	encryption := "off"
	if r.Encryption {
		encryption = "on"
	}
	count := func(n int) string {
		return cmp.Or(map[int]string{0: "none", cache.NoRequestLimit: "unlimited"}[n], strconv.Itoa(n))
	}
	return "\nrequired of all nodes\n" +
		fmt.Sprintf("  strict audit log       %s\n", auditLevels()[level]) +
		fmt.Sprintf("  encryption             %s\n", encryption) +
		fmt.Sprintf("  request ID retention   %v\n", r.RequestRetention) +
		fmt.Sprintf("  request IDs per shard  %s\n", count(r.RequestsPerShard)) +
		"limits of nodes without replicas\n" +
		fmt.Sprintf("  bytes of a value       %s\n", count(r.MaxValueBytes)) +
		fmt.Sprintf("  operations of a batch  %s\n", count(r.MaxBatchOps)) +
		fmt.Sprintf("  bytes of a batch       %s\n", count(r.MaxBatchBytes))
}
