package base

import "iter"

// maxTrialBytes bounds the items that SkipItems buffers. It is a few pages of a scan.
const maxTrialBytes = 4 << 20

// SkipItems yields up to limit items of a scan, without the hidden ones. A limit of 0 means all, and hidden may be nil.
//
// Hidden items would count against the limit of the underlying scan, but a scan without a limit reads far ahead. Most pages have no
// hidden item, so SkipItems first tries the scan with the limit and buffers the result. If that meets a hidden item, it starts over
// without a limit. Either way, all yielded items come from one scan.
//
// ended is called before each buffered item is yielded. If it returns an error, such as that of a canceled context, the scan ends with it.
func SkipItems(limit int, hidden func(Key) bool, ended func() error, scan func(limit int) iter.Seq2[Item, error]) iter.Seq2[Item, error] {
	if hidden == nil {
		return scan(limit)
	}
	return func(yield func(Item, error) bool) {
		items := scan(0)
		if limit > 0 {
			if page, ok := tryScan(scan(limit), hidden, ended); ok {
				items = page
			}
		}
		shown := 0
		for item, err := range items {
			if err == nil && hidden(item.Key) {
				continue
			}
			shown++
			if !yield(item, err) || shown == limit {
				return
			}
		}
	}
}

// tryScan buffers a scan up to its end or its error, and returns a replay of it. It reports false if it meets a hidden item, or has
// buffered more than maxTrialBytes.
func tryScan(scan iter.Seq2[Item, error], hidden func(Key) bool, ended func() error) (_ iter.Seq2[Item, error], ok bool) {
	const itemBytes = 100 // about the size of an Item
	var items []Item
	var failure error
	bytes := 0
	for item, err := range scan {
		if err != nil {
			failure = err
			break
		}
		bytes += itemBytes + item.Key.Bytes() + len(item.Value)
		if hidden(item.Key) || bytes > maxTrialBytes {
			return nil, false
		}
		items = append(items, item)
	}
	return func(yield func(Item, error) bool) {
		for _, item := range items {
			if err := ended(); err != nil {
				failure = err
				break
			}
			if !yield(item, nil) {
				return
			}
		}
		if failure != nil {
			yield(Item{}, failure)
		}
	}, true
}

// EventFilter removes events from a watch, and keeps Event.More and the limit correct.
type EventFilter struct {
	Yield func(Event, error) bool
	Limit int // the maximum number of changes to yield, or 0; the underlying watch must have no limit
	// Skip selects the keys whose events are removed. It may be nil.
	Skip func(Key) bool
	// SkipEvent selects further events to remove. It may be nil.
	SkipEvent func(Event) bool

	shown int
	held  Event // if held.More is set, an event that waits until it is known whether its transaction has another visible event
}

// Pass handles one event and reports whether the watch continues. secret selects keys that the caller must not see: their events are
// skipped too, and they never appear in the cursor that accompanies an error. secret may be nil.
func (f *EventFilter) Pass(e Event, err error, secret func(Key) bool) bool {
	if err != nil {
		at, _ := DecodeWatchCursor(e.Cursor()) // zero if there is none
		reveals := secret != nil && (secret(at.At.Key) || secret(at.Scanned))
		if f.held.More || reveals {
			e = Event{} // the cursor would skip the held event, or reveal a key
		}
		return f.Yield(e, err)
	}
	hidden := EitherKey(f.Skip, secret)
	skip := hidden != nil && hidden(e.Item.Key) && withinPrimary(e)
	if f.SkipEvent != nil && f.SkipEvent(e) {
		skip = true
	}
	if skip && e.More {
		return true
	}
	if held := f.held; held.More {
		f.held = Event{}
		held.More = !skip
		if !f.show(held) {
			return false
		}
	}
	filters := hidden != nil || f.SkipEvent != nil
	if filters && e.More {
		f.held = e
		return true
	}
	return skip || f.show(e)
}

// withinPrimary reports whether an event affects only one primary. A range deletion across several primaries is never skipped, because it
// may remove visible keys too.
func withinPrimary(e Event) bool {
	_, single := Range{Start: e.Item.Key, End: e.End}.SinglePrimary()
	return e.Kind != EventDeleteRange || single
}

func (f *EventFilter) show(e Event) bool {
	if e.Kind != EventCurrent && e.Kind != EventReset {
		f.shown++
	}
	return f.Yield(e, nil) && (f.Limit == 0 || f.shown < f.Limit)
}
