package cachectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
)

const archivePath = "/api/storage/archive"

func archiveCommand() command {
	var own archiveFlags
	return command{
		name: "archive", args: "status [URL] | verify URL | base | max-lag suspend|resume", minArgs: 1, maxArgs: 2, longRunning: true, run: own.run, flags: own.define,
		short: "Show or verify a continuous backup, or take a base backup",
		details: "status lists the intervals of time that can be restored. Without URL it asks a server, and also shows the lag.\n" +
			"It exits with 1 if archiving is off or failing, if nothing can be restored, or if objects are missing.\n" +
			"verify reads every object, and exits with 1 if one is missing or corrupt.\n" +
			"base makes the servers upload a base backup now, and waits for it.\n" +
			"max-lag suspend allows writes beyond --archive-max-lag. Nobody may force the standby until max-lag resume.\n" +
			"max-lag resume waits up to 30 seconds for the archive. It then resumes in any case, and says if writes have stopped.\n\n" +
			"URL is s3://bucket/prefix or file:///path. With a URL, the command runs locally and needs no server.\n" +
			"S3 credentials come from the AWS_* variables, ~/.aws/credentials or an IAM role.",
		example: "archive status\narchive status s3://bank/prod\narchive verify s3://bank/prod --key-file master.key",
	}
}

// s3Flags are the flags that tell a local command how to reach an S3 service.
type s3Flags struct{ archiveurl.S3 }

func (s *s3Flags) define(fs *pflag.FlagSet) {
	fs.StringVar(&s.Endpoint, "s3-endpoint", "", archiveurl.EndpointUsage)
	fs.StringVar(&s.Region, "s3-region", "", archiveurl.RegionUsage)
	fs.BoolVar(&s.PathStyle, "s3-path-style", false, archiveurl.PathStyleUsage)
	pathFlag(fs, &s.CA, "s3-ca", "", archiveurl.CAUsage)
}

func (s *s3Flags) open(c *call, url string) (cache.ObjectStore, error) {
	if c.given["s3-endpoint"] && s.Endpoint == "" { // the request would go to Amazon
		return nil, usagef("--s3-endpoint is empty (unset shell variable?)")
	}
	s.PathStyleGiven = c.given["s3-path-style"]
	if err := archiveurl.Check(url, s.S3); err != nil {
		return nil, usagef("%v", err)
	}
	return archiveurl.OpenExisting(url, s.S3)
}

// archiveFlags are the flags of archive.
type archiveFlags struct {
	s3          s3Flags
	keys        keyFlags
	lineage     string
	fullListing bool
}

func (o *archiveFlags) define(fs *pflag.FlagSet) {
	o.s3.define(fs)
	fs.BoolVar(&o.fullListing, "full", false, "with status, list every object instead of both ends of a long log")
	nonEmptyFlag(fs, &o.lineage, "lineage", "with verify, check only the lineage with this `ID`")
	o.keys.define(fs, "with verify, comma-separated key `files` of an encrypted archive")
}

func (o *archiveFlags) run(ctx context.Context, c *call, args []string) error {
	switch {
	case args[0] != "status" && o.fullListing:
		return usagef("--full applies only to archive status")
	case args[0] != "verify" && o.lineage+o.keys.files != "":
		return usagef("--lineage and --key-file apply only to archive verify")
	case args[0] != "verify" && o.keys.command != "":
		return usagef("--key-command applies only to archive verify")
	case args[0] == "base" && len(args) == 1:
		return c.archiveBase(ctx)
	case args[0] == "max-lag":
		return c.changeMaxLag(ctx, args[1:])
	case args[0] == "status" && len(args) == 1:
		return o.serverArchiveStatus(ctx, c)
	case args[0] != "status" && args[0] != "verify" || len(args) == 1:
		return usagef("usage: cachectl archive status [URL], cachectl archive verify URL, or cachectl archive base")
	}
	if c.given["timeout"] {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	store, err := o.s3.open(c, args[1])
	if err != nil {
		return err
	}
	defer archiveurl.Close(store)
	if args[0] == "verify" {
		return o.verifyArchive(ctx, c, store)
	}
	done := c.working("listing the archive")
	lineages, err := cache.InspectArchiveWith(ctx, store, cache.ArchiveInspectOptions{Full: o.fullListing})
	done()
	if err != nil {
		return err
	}
	if c.json {
		return yesOrNo(restorable(lineages, ""), c.printJSON(map[string]any{"lineages": append([]cache.ArchiveLineage{}, lineages...)}))
	}
	c.printLineages(lineages)
	return yesOrNo(restorable(lineages, ""), c.out.err)
}

func (c *call) archiveBase(ctx context.Context) error {
	status, _, err := work[cache.ArchiveStatus](ctx, c, "base backup", http.MethodPost, archivePath+"/base", nil)
	if err != nil {
		return err
	}
	return c.say(status, "Lineage %s has a new base backup from %s.\n", status.Lineage, timeText(status.LastBase))
}

// changeMaxLag suspends or resumes the bound on loss.
func (c *call) changeMaxLag(ctx context.Context, args []string) error {
	hasAction := len(args) == 1 && (args[0] == "suspend" || args[0] == "resume")
	if !hasAction {
		return usagef("usage: cachectl archive max-lag suspend, or cachectl archive max-lag resume")
	}
	send := func(ctx context.Context) (cache.StandbyStatus, error) {
		status, _, err := work[cache.StandbyStatus](ctx, c, "telling all nodes", http.MethodPost, archivePath+"/max-lag", map[string]string{"action": args[0]})
		return status, err
	}
	// The server does not know --timeout. It stops waiting for the archive when the request ends, so the second one returns at once.
	first := ctx
	if args[0] == "resume" && c.given["timeout"] {
		if err := c.connect(ctx); err != nil {
			return err
		}
		var cancel context.CancelFunc
		first, cancel = context.WithTimeout(ctx, c.timeout/2)
		defer cancel()
	}
	status, err := send(first)
	if err != nil && first.Err() != nil && ctx.Err() == nil {
		status, err = send(ctx)
	}
	if err != nil {
		return err
	}
	if status.LagExceeded {
		c.notice("the bound is in force again, and writes have stopped until the archive is confirmed")
	}
	return c.printStandby(status)
}

func (o *archiveFlags) serverArchiveStatus(ctx context.Context, c *call) error {
	status, _, err := ask[cache.ArchiveStatus](ctx, c, http.MethodGet, archivePath, nil)
	if err != nil {
		return err
	}
	if !status.Enabled {
		return yesOrNo(false, c.say(status, "Continuous backup is off. Start the servers with --archive URL.\n"))
	}
	if !c.json { // first, because the listing fails whenever the store does
		c.printArchiveStatus(status)
	}
	path := archivePath + "/lineages"
	if o.fullListing {
		path += "?full"
	}
	list, _, listErr := work[struct{ Lineages []cache.ArchiveLineage }](ctx, c, "listing the archive", http.MethodGet, path, nil)
	if c.json {
		err = c.printJSON(struct {
			cache.ArchiveStatus
			Lineages []cache.ArchiveLineage `json:"lineages,omitzero"`
		}{status, list.Lineages})
	} else if listErr == nil {
		c.printf("\n")
		c.printLineages(list.Lineages)
	}
	if listErr != nil && status.LastError != "" {
		c.printError(listErr)
		return yesOrNo(false, err)
	}
	working := status.Node != "" && status.LastError == "" && !status.LastBase.IsZero() && !status.Conflict
	return yesOrNo(working && restorable(list.Lineages, status.Lineage), cmp.Or(err, listErr))
}

func (c *call) printArchiveStatus(status cache.ArchiveStatus) {
	c.printf("Archiving node:  %s\nLineage:         %s\n", cmp.Or(status.Node, "none"), cmp.Or(status.Lineage, "none"))
	c.printf("Archived up to:  %s\nLag:             %v\n", timeText(status.Time), status.Lag.Round(time.Millisecond))
	c.printf("Last base:       %s\n", timeText(status.LastBase))
	if status.LastError != "" {
		c.printf("Error:           %s\n", status.LastError)
	}
	if status.Damage != "" {
		c.printf("Lost objects:    %s\n", status.Damage)
	}
	if status.Conflict {
		c.printf("Conflict:        a second writer has archived to this lineage; stop it, then run cachectl archive base\n")
	}
	if status.Unretried != "" {
		c.printf("Not pruned:      %s; list them with cachectl standby lost\n", status.Unretried)
	}
	if status.PruneError != "" {
		c.printf("Pruning error:   %s\n", status.PruneError)
	}
}

// restorable reports whether a lineage has a restorable interval and none lacks an object. An ID limits both to that lineage.
func restorable(lineages []cache.ArchiveLineage, id string) (some bool) {
	for _, l := range lineages {
		if id != "" && l.ID != id {
			continue
		}
		if len(l.Missing) > 0 || l.Conflict {
			return false
		}
		some = some || len(l.Intervals) > 0
	}
	return some
}

func (c *call) printLineages(lineages []cache.ArchiveLineage) {
	if len(lineages) == 0 {
		c.printf("The archive is empty.\n")
	}
	for _, l := range lineages {
		encryption := "not encrypted"
		if l.Encrypted {
			encryption = "encrypted"
		}
		c.printf("Lineage %s: %s, %s, bases: %d, log segments: %d\n", l.ID, bytesText(l.Bytes), encryption, l.Bases, l.Segments)
		c.printIdentity(l)
		c.printSuccession(l)
		if len(l.Intervals) == 0 && l.Predecessor == "" {
			c.printf("  Nothing can be restored until a base backup is complete.\n")
		}
		c.printIntervals("restorable", l.Intervals)
		c.printIntervals("gap", l.Gaps)
		c.printIntervals("MISSING", l.Missing)
		if l.Unchecked != nil {
			c.printIntervals("unchecked", []cache.ArchiveInterval{*l.Unchecked})
			c.printf("  The unchecked objects were neither listed nor counted. Add --full to include them.\n")
		}
		if l.Conflict {
			c.printf("  CONFLICT    a second writer has archived to this lineage since the last base backup\n")
		}
	}
	if open := slices.DeleteFunc(slices.Clone(lineages), func(l cache.ArchiveLineage) bool { return l.Successor != "" }); len(open) > 1 {
		c.printf("\nA restore needs --restore-lineage ID. Choose by nodes, keys and origin: the last one written may be a drill.\n")
	}
}

// printIdentity prints what tells a lineage apart from others.
func (c *call) printIdentity(l cache.ArchiveLineage) {
	if len(l.Nodes) == 0 {
		c.printf("  Its nodes, keys and origin are not recorded.\n")
		return
	}
	c.printf("  nodes       %s (archived from host %s)\n", strings.Join(l.Nodes, ", "), cmp.Or(l.Host, "unknown"))
	if !l.KeysTime.IsZero() {
		c.printf("  keys        %d at %s\n", l.Keys, timeText(l.KeysTime))
	}
	c.printf("  origin      %s\n", l.Origin)
}

// printSuccession prints how a lineage is connected with others.
func (c *call) printSuccession(l cache.ArchiveLineage) {
	if l.Predecessor != "" {
		c.printf("  continues   lineage %s\n", l.Predecessor)
	}
	if l.End != 0 {
		c.printf("  ended       %s  (version %d)\n", timeText(l.End.Time()), l.End)
	}
	if l.Successor != "" {
		c.printf("  successor   lineage %s, from %s  (version %d)\n", l.Successor, timeText(l.Fork.Time()), l.Fork)
	}
}

func (c *call) printIntervals(kind string, intervals []cache.ArchiveInterval) {
	for _, i := range intervals {
		c.printf("  %-10s  %s to %s  (versions %d to %d)\n", kind, timeText(i.FromTime), timeText(i.ToTime), i.From, i.To)
	}
}

// timeText formats a time so that --restore-to accepts it and means the same instant.
func timeText(t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return t.UTC().Format("2006-01-02T15:04:05.000000Z")
}

func (o *archiveFlags) verifyArchive(ctx context.Context, c *call, store cache.ObjectStore) error {
	done := c.working("verifying the archive")
	report, err := cache.VerifyArchive(ctx, store, cache.ArchiveVerifyOptions{Lineage: o.lineage, Keys: o.keys.provider()})
	done()
	if err != nil && !errors.Is(err, cache.ErrCorrupt) {
		return err
	}
	if err == nil {
		return c.say(report, "The archive is intact: %s, bases: %d, log segments: %d, changes: %d\n", bytesText(report.Bytes), report.Bases, report.Segments, report.Changes)
	}
	var problems strings.Builder
	for _, problem := range report.Problems {
		problems.WriteString(problem + "\n")
	}
	c.printError(err)
	return yesOrNo(false, c.say(report, "%s", problems.String()))
}

// restoreArchive writes a data directory from an archive, and returns the point that it has reached.
func (o *restoreFlags) restoreArchive(ctx context.Context, c *call, url string, opts cache.Options) (got cache.ArchiveRestored, err error) {
	target := cache.ArchiveRestoreOptions{Lineage: o.lineage, Roles: o.withRoles, Unencrypted: o.unencrypted}
	if o.target != "" {
		if target.ToTime, target.ToVersion, err = cache.ParseRestoreTarget(o.target); err != nil {
			return got, usagef("--restore-to: %v", errors.Unwrap(err))
		}
	}
	store, err := o.s3.open(c, url)
	if err != nil {
		return got, err
	}
	defer archiveurl.Close(store)
	if o.otherArchive != "" {
		if opts.Standby.Source, err = o.s3.open(c, o.otherArchive); err != nil {
			return got, err
		}
		defer archiveurl.Close(opts.Standby.Source)
	}
	defer c.working("restore")()
	return cache.RestoreArchive(ctx, store, opts, target)
}

func restoredText(got cache.ArchiveRestored) string {
	text := fmt.Sprintf("Restored lineage %s to %s (version %d).\n", got.Lineage, timeText(got.Time), got.Version)
	if got.Warning != "" {
		text += "Warning: " + got.Warning + ".\n"
	}
	return text
}
