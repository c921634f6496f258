package cachectl

import (
	"context"
	"encoding/json"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"

	"github.com/spf13/pflag"
)

// eventJSON is a change as --json prints it, on a line of its own.
type eventJSON struct {
	Kind string `json:"kind"`
	itemJSON
	End      cache.Key `json:"end,omitzero"`
	More     bool      `json:"more,omitempty"`
	Cursor   string    `json:"cursor"`
	Previous *itemJSON `json:"previous,omitempty"`
}

// watchFlags are the flags of watch.
type watchFlags struct {
	prefix, cursor     string
	snapshot, previous bool
}

func (o *watchFlags) define(fs *pflag.FlagSet) {
	prefixFlag(fs, &o.prefix)
	fs.BoolVar(&o.snapshot, "snapshot", false, "print the existing items first")
	fs.BoolVar(&o.previous, "previous", false, "also print the value that each change has replaced")
	nonEmptyFlag(fs, &o.cursor, "cursor", "resume after the event with this `cursor`")
}

// run prints changes until it is interrupted, which is no failure.
func (o *watchFlags) run(ctx context.Context, c *call, args []string) error {
	opts := []cache.ReadOption{cache.From(o.cursor)}
	if o.snapshot {
		opts = append(opts, cache.Snapshot())
	}
	if o.previous {
		opts = append(opts, cache.WithPrevious())
	}
	return c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		for e, err := range cl.Watch(ctx, scanRange(args, o.prefix), opts...) {
			if ctx.Err() != nil {
				return nil
			}
			if err == nil {
				err = c.printEvent(&e)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// printEvent writes one line. That nothing has changed is of use for programs, which go on with the cursor.
func (c *call) printEvent(e *cache.Event) error {
	if c.json {
		enc := json.NewEncoder(c.out)
		enc.SetEscapeHTML(false)
		line := eventJSON{Kind: e.Kind.String(), itemJSON: toJSON(e.Item), End: e.End, More: e.More, Cursor: e.Cursor()}
		if e.Previous.Exists() {
			line.Previous = new(toJSON(e.Previous))
		}
		return enc.Encode(line)
	}
	text := ""
	switch e.Kind {
	case cache.EventCurrent:
		return c.out.err
	case cache.EventReset:
		c.printf("%s: the cursor is older than the retained history; a full snapshot follows\n", e.Kind)
		return c.out.err
	case cache.EventPut:
		text = " " + printable(string(e.Item.Value))
	case cache.EventDeleteRange:
		text = " to the end"
		if !e.End.IsZero() {
			text = " up to " + keyText(e.End)
		}
	}
	if e.Previous.Exists() {
		text += " (was " + printable(string(e.Previous.Value)) + ")"
	}
	c.printf("%s %s %s%s\n", e.Item.Version.Time().Local().Format(time.StampMilli), e.Kind, keyText(e.Item.Key), text)
	return c.out.err
}
