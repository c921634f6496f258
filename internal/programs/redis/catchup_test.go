package redis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
)

// catchUps returns how often the feed of messages has been compared with the history.
func (s *testServer) catchUps() int {
	s.channels.mu.Lock()
	progress := &s.channels.feeds[cache.Primary(publishPrimary)].progress
	s.channels.mu.Unlock()
	progress.mu.Lock()
	defer progress.mu.Unlock()
	return progress.begun
}

func TestPipelineCatchesUpOnce(t *testing.T) {
	s := start(t, Options{})
	c := s.dial()
	lines := func(format string) string {
		return strings.ReplaceAll(strings.Join(numbered(20, format), "\n"), "_", " ")
	}
	c.pipeline(lines("SUBSCRIBE_c%d_=>_[...]"))
	for i, pipeline := range []string{
		lines("UNSUBSCRIBE_c%d_=>_[...]"),
		lines("SUBSCRIBE_c%d_=>_[...] UNSUBSCRIBE_=>_[...]"),
	} {
		c.pipeline(pipeline)
		if got := s.catchUps(); got > i+1 {
			t.Fatalf("%d pipelines have caught up %d times", i+1, got)
		}
	}
}

// An earlier catch-up does not cover what was published after it.
func TestEachUnsubscribeFollowsItsMessages(t *testing.T) {
	s := start(t, Options{})
	c, publisher := s.dial(), s.dial()
	c.do("HELLO 3")
	for i := range 50 {
		message := fmt.Sprintf(`>["message" "b" "%d"]`, i)
		c.pipeline("SUBSCRIBE a => ...\nSUBSCRIBE b => ...\nUNSUBSCRIBE a => ...")
		publisher.call("PUBLISH", "b", fmt.Sprint(i))
		c.check("after another client's PUBLISH", c.do("UNSUBSCRIBE b"), message)
		c.read()

		c.pipeline("SUBSCRIBE a => ...\nSUBSCRIBE b => ...")
		c.write(fmt.Sprintf("UNSUBSCRIBE a\r\nPUBLISH b %d\r\nUNSUBSCRIBE b\r\nPING\r\n", i))
		var replies []string
		for reply := c.read(); reply != "+PONG" && reply != "timeout"; reply = c.read() {
			replies = append(replies, reply)
		}
		c.check("after its own PUBLISH", strings.Join(replies, " "), "..."+message+`...>["unsubscribe" "b" 0]`)
	}
}
