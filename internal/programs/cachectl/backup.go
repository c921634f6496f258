package cachectl

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/timetext"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"

	"github.com/spf13/pflag"
)

const backupsPath = "/api/storage/backups"

// madeBackup is the answer of a server that has made a backup.
type madeBackup struct {
	Path     string         `json:"path"`
	Node     string         `json:"node,omitempty"`
	Progress cache.Progress `json:"progress"`
	TookMS   int64          `json:"took_ms"`
	Verified bool           `json:"verified"`
}

// backupFlags are the flags of backup.
type backupFlags struct {
	verify, withRoles bool
}

func (o *backupFlags) define(fs *pflag.FlagSet) {
	fs.BoolVar(&o.verify, "verify", false, "read the backup back and verify its checksums")
	fs.BoolVar(&o.withRoles, "roles", false, "include the roles")
}

// run has one request make and verify the backup: behind a load balancer a second request may reach another server.
func (o *backupFlags) run(ctx context.Context, c *call, args []string) error {
	made, err := o.makeBackup(ctx, c, args[0], o.verify)
	if f, ok := errors.AsType[*failure](err); ok && o.verify {
		switch {
		case f.Code == "invalid" && f.Outcome == "": // an older server does not know verify
			made, err = o.makeBackup(ctx, c, args[0], false)
		case f.Code == "corrupt" && f.Outcome == "applied": // the backup is damaged, and has to be repeated
			c.printError(failed(f.Code, nil, "%s", f.Message))
			return errNo
		}
	}
	if err != nil {
		return err
	}
	checked := ""
	if o.verify {
		if !made.Verified {
			err = c.verifyOne(ctx, made.Path)
		}
		if err != nil {
			return err
		}
		made.Verified, checked = true, ", verified"
	}
	took := durationText(time.Duration(made.TookMS) * time.Millisecond)
	return c.say(made, "%s: %s in %s%s%s\n", made.Path, bytesText(made.Progress.DoneBytes), took, onNode(made.Node), checked)
}

func (o *backupFlags) makeBackup(ctx context.Context, c *call, name string, verify bool) (madeBackup, error) {
	made, _, err := work[madeBackup](ctx, c, "backup", http.MethodPost, "/api/storage/backup", struct {
		Path   string `json:"path"`
		Roles  bool   `json:"roles,omitempty"` // which older servers do not know
		Verify bool   `json:"verify,omitempty"`
	}{name, o.withRoles, verify})
	return made, err
}

// onNode says which node has a backup. Older servers name none.
func onNode(node string) string {
	if node == "" {
		return ""
	}
	return " on " + node
}

func (c *call) verifyOne(ctx context.Context, name string) error {
	_, _, err := work[any](ctx, c, "verifying the backup", http.MethodPost, backupsPath+"/"+url.PathEscape(name)+"/verify", nil)
	if f, ok := errors.AsType[*failure](err); ok && f.Code == "corrupt" {
		c.printError(f) // the server has answered: the backup is damaged
		return errNo
	}
	return err
}

func verify(ctx context.Context, c *call, args []string) error {
	if err := c.verifyOne(ctx, args[0]); err != nil {
		return err
	}
	return c.say(map[string]any{"path": args[0], "verified": true}, "%s is intact\n", args[0])
}

func backups(ctx context.Context, c *call, _ []string) error {
	return c.list(ctx, backupsPath, []string{"CREATED", "SIZE", "VERIFIED", "NAME"}, func(all *lists, row func(...any)) {
		for _, b := range all.Backups {
			checked := "no"
			if b.Verified != nil {
				checked = timetext.Format(*b.Verified)
			}
			if b.Corrupt != nil {
				checked = "CORRUPT"
			}
			row(timetext.Format(b.Created), bytesText(b.Bytes), checked, b.Name)
		}
		_, _ = fmt.Fprintf(c.errors, "backup root: %s%s\n", all.Root, onNode(all.Node))
	})
}

// rekeyFlags are the flags of rekey.
type rekeyFlags struct {
	keys keyFlags
}

func (o *rekeyFlags) define(fs *pflag.FlagSet) {
	o.keys.define(fs, "comma-separated key `files`: the new key, then one that opens the backup")
}

// run gives a backup other master keys: those of the servers, or one in a file for a directory on this machine.
func (o *rekeyFlags) run(ctx context.Context, c *call, args []string) error {
	keys := o.keys.provider()
	if keys == nil {
		return c.change(ctx, http.MethodPost, backupsPath+"/"+url.PathEscape(args[0])+"/rekey", nil, "rekey "+args[0])
	}
	if err := cache.RekeyBackup(ctx, args[0], keys); err != nil {
		return err
	}
	return c.say(map[string]string{"directory": args[0]}, "%s can now be opened only with %s\n", args[0], o.keys.current())
}

// restoreFlags are the flags of restore.
type restoreFlags struct {
	dropRequests bool
	into         string
	shards       int
	withRoles    bool
	unencrypted  bool
	keys         keyFlags

	// The rest apply to an archive.
	s3              s3Flags
	target, lineage string
	otherArchive    string // of a pair
}

func (o *restoreFlags) define(fs *pflag.FlagSet) {
	pathFlag(fs, &o.into, "into", "", "new or empty data `directory` (required)")
	o.keys.define(fs, "comma-separated key `files`; the first encrypts the new directory, and any may open the backup")
	fs.IntVar(&o.shards, "shards", 0, "change the `number` of shards")
	fs.BoolVar(&o.withRoles, "roles", false, "also restore the roles; needs an archive, or a backup created with --roles")
	o.s3.define(fs)
	nonEmptyFlag(fs, &o.target, "restore-to", "restore an archive to this `target`, an RFC 3339 time with a zone or a version (default: the latest point)")
	nonEmptyFlag(fs, &o.lineage, "restore-lineage", "`ID` of the lineage to restore, if the archive has several")
	nonEmptyFlag(fs, &o.otherArchive, "standby-source", "`URL` of the other site's archive, for the lineages before or after a switchover")
	fs.BoolVar(&o.unencrypted, "restore-unencrypted", false, "with --key-file, also accept an unencrypted backup or archive")
	fs.BoolVar(&o.dropRequests, "restore-drop-request-ids", false, "with --shards, drop request IDs from before 0.7.0 that are too many to copy")
}

// run works on this machine, without a server.
func (o *restoreFlags) run(ctx context.Context, c *call, args []string) error {
	if o.into == "" {
		return usagef("--into is required: specify a new or empty directory")
	}
	opts := o.keys.directory(o.into)
	opts.Shards = o.shards
	opts.Requests.DropOnReshard = o.dropRequests
	result, point := map[string]any{"directory": o.into}, ""
	switch {
	case archiveurl.Is(args[0]):
		got, err := o.restoreArchive(ctx, c, args[0], opts)
		if err != nil {
			return err
		}
		result["restored"], point = got, restoredText(got)
	case o.otherArchive != "":
		return usagef("--standby-source needs an archive URL instead of a backup directory")
	case o.target+o.lineage != "":
		return usagef("--restore-to and --restore-lineage need an archive URL, such as file:///path, instead of a backup directory")
	default:
		opts.Observe.Logger = slog.New(slog.NewTextHandler(c.errors, &slog.HandlerOptions{Level: slog.LevelWarn}))
		done := c.working("restore")
		err := cache.RestoreWith(ctx, args[0], opts, cache.BackupParts{Roles: o.withRoles, Unencrypted: o.unencrypted})
		done()
		if err != nil {
			return err
		}
	}
	start := "--data-dir " + o.into
	if o.keys.command != "" {
		start += " and the same --key-command"
	} else if files := flagvalue.List(o.keys.files); len(files) > 0 {
		start += " --key-file " + files[0]
	}
	return c.say(result, "%s%s is ready. Start a server with %s.\n"+
		"For a cluster, start that server first, without --seeds. Then start the others with empty directories and its address in --seeds.\n", point, o.into, start)
}
