package readcache

import (
	"math/bits"
	"runtime"
)

const (
	// A position holds a page number, which wraps around, and in its low bits an offset within that page.
	pageOffsetBits = 16
	pageNumberMask = 1<<29 - 1
	maxPageBytes   = 1 << pageOffsetBits
	// A new page has about 1/pageShare of the live bytes, and at least minPageBytes unless the whole queue is tiny.
	pageShare    = 16
	minPageBytes = 1 << 10
	// maxSparePages limits the spare pages. This many pages of the maximum size can hold the largest value.
	maxSparePages = 64
	// minTablePages is the minimum length of the page table. sliceBytes is the size of one of its entries, a slice header.
	minTablePages = 8
	sliceBytes    = 24
)

// position identifies a byte in a queue. It stays valid until that byte is removed.
type position uint64

// queue is a first-in, first-out queue of bytes. It grows and shrinks by one page at a time, and never moves its contents to do so.
type queue struct {
	largestPage int
	pageSize    int // the size of the next page to be added

	table  [][]byte // the pages in use, by their number modulo its length, which is a power of two
	first  int      // the number of the oldest page
	pages  int
	front  int // the offset of the oldest byte in the oldest page
	free   int // the unused bytes at the end of the newest page
	length int

	spare     [][]byte // emptied pages, which keep a queue of steady length from allocating
	pageBytes int      // the total size of the pages in use and the spare pages
}

// init empties the queue, and chooses the maximum page size for a queue of at most limit bytes. It balances the memory of the page
// table against the unused parts of the first and last page.
func (q *queue) init(limit int) {
	aboutRoot := 1 << (bits.Len(uint(limit)) / 2)
	*q = queue{largestPage: max(min(4*aboutRoot, limit/pageShare, maxPageBytes), 1)}
}

// choosePageSize sets the size of future pages to suit the given number of live bytes.
func (q *queue) choosePageSize(live int) {
	powerOfTwo := 1 << (bits.Len(uint(max(live/pageShare, minPageBytes))) - 1)
	q.pageSize = min(powerOfTwo, q.largestPage)
}

func (q *queue) tableBytes() int { return (len(q.table) + cap(q.spare)) * sliceBytes }

// allocated returns the size of all pages and tables.
func (q *queue) allocated() int { return q.pageBytes + q.tableBytes() }

// overhead returns how much more than its length the queue may have to allocate.
func (q *queue) overhead() int { return 2*q.largestPage + q.tableBytes() }

// maxOverhead returns the approximate overhead of a queue that has reached its limit.
func (q *queue) maxOverhead(limit int) int {
	return 2*q.largestPage + 2*(limit/q.largestPage)*sliceBytes
}

func (q *queue) page(number int) *[]byte { return &q.table[number&(len(q.table)-1)] }

func positionOf(page, offset int) position {
	return position(page&pageNumberMask)<<pageOffsetBits | position(offset)
}

// start returns the position of the oldest byte.
func (q *queue) start() position { return positionOf(q.first, q.front) }

// end returns the position that the next byte will have.
func (q *queue) end() position {
	if q.free == 0 {
		return positionOf(q.first+q.pages, 0)
	}
	newest := q.first + q.pages - 1
	return positionOf(newest, len(*q.page(newest))-q.free)
}

// extend appends n bytes, which the caller must write, and returns their position.
func (q *queue) extend(n int) position {
	at := q.end()
	q.length += n
	for n > q.free {
		n -= q.free
		q.addPage()
	}
	q.free -= n
	return at
}

// discard removes the oldest n bytes.
func (q *queue) discard(n int) {
	q.length -= n
	q.front += n
	first := q.first
	for q.pages > 0 && q.front >= len(*q.page(q.first)) {
		q.front -= len(*q.page(q.first))
		q.removePage()
	}
	if q.pages > 0 && q.first != first {
		prefetch(*q.page(q.first))
	}
}

// prefetch loads a page into the CPU cache. Its loads run in parallel, whereas those of the ring's sweep must wait for each other,
// because each record header determines the offset of the next. Prefetching saves a quarter of the time of rewriting a record.
func prefetch(page []byte) {
	const cacheLine = 64
	var sum byte
	for i := 0; i < len(page); i += cacheLine {
		sum += page[i]
	}
	runtime.KeepAlive(sum)
}

// rotate moves the oldest n bytes to the end, and returns their new position. It reuses each page as soon as that page is empty.
func (q *queue) rotate(n int) position {
	at := q.end()
	for n > 0 {
		from := q.at(q.start())
		part := from.next(n)
		to := q.at(q.extend(len(part)))
		to.write(part)
		q.discard(len(part))
		n -= len(part)
	}
	return at
}

// truncateNewestPage truncates the newest page to its used part, so that the page is freed as soon as its current contents are removed.
func (q *queue) truncateNewestPage() {
	if q.free == 0 {
		return
	}
	newest := q.page(q.first + q.pages - 1)
	*newest = (*newest)[:len(*newest)-q.free]
	q.free = 0
	q.discard(0)
}

// trim frees spare pages until at most limit bytes are allocated, and shrinks a table that is mostly empty.
func (q *queue) trim(limit int) {
	if len(q.table) > max(4*q.pages, minTablePages) {
		q.resizeTable()
	}
	for len(q.spare) > 0 && q.allocated() > limit {
		q.takeSpare()
	}
}

func (q *queue) addPage() {
	if q.pages == len(q.table) {
		q.resizeTable()
	}
	var page []byte
	for len(q.spare) > 0 && len(page) != q.pageSize {
		page = q.takeSpare()
	}
	if len(page) != q.pageSize {
		page = make([]byte, q.pageSize)
	}
	*q.page(q.first + q.pages) = page
	q.pages++
	q.pageBytes += len(page)
	q.free = len(page)
}

func (q *queue) removePage() {
	page := *q.page(q.first)
	*q.page(q.first) = nil
	q.first = (q.first + 1) & pageNumberMask
	q.pages--
	if cap(page) == q.pageSize && len(q.spare) < maxSparePages {
		q.spare = append(q.spare, page[:cap(page)])
		return
	}
	q.pageBytes -= cap(page)
}

func (q *queue) takeSpare() []byte {
	last := len(q.spare) - 1
	page := q.spare[last]
	q.spare[last] = nil
	q.spare = q.spare[:last]
	q.pageBytes -= len(page)
	return page
}

// resizeTable resizes the page table to the smallest length that has room for another page.
func (q *queue) resizeTable() {
	table := make([][]byte, max(1<<bits.Len(uint(q.pages)), minTablePages))
	for number := q.first; number < q.first+q.pages; number++ {
		table[number&(len(table)-1)] = *q.page(number)
	}
	q.table = table
}

// cursor reads or overwrites consecutive bytes of a queue. It must not pass the end.
type cursor struct {
	queue *queue
	page  int
	rest  []byte // the bytes of that page from the cursor on
}

func (q *queue) at(p position) cursor {
	number := int(p >> pageOffsetBits)
	return cursor{queue: q, page: number, rest: (*q.page(number))[p%maxPageBytes:]}
}

// position returns the position of the next byte.
func (c *cursor) position() position {
	if len(c.rest) == 0 {
		return positionOf(c.page+1, 0)
	}
	return positionOf(c.page, len(*c.queue.page(c.page))-len(c.rest))
}

// next returns the next n bytes, or as many of them as are in one page, and advances the cursor past them.
func (c *cursor) next(n int) []byte {
	if len(c.rest) == 0 {
		c.page++
		c.rest = *c.queue.page(c.page)
	}
	part := c.rest[:min(n, len(c.rest))]
	c.rest = c.rest[len(part):]
	return part
}

func (c *cursor) skip(n int) {
	for n > 0 {
		n -= len(c.next(n))
	}
}

func (c *cursor) read(to []byte) {
	for len(to) > 0 {
		to = to[copy(to, c.next(len(to))):]
	}
}

func (c *cursor) write(from []byte) {
	for len(from) > 0 {
		from = from[copy(c.next(len(from)), from):]
	}
}

func (c *cursor) writeString(from string) {
	for len(from) > 0 {
		from = from[copy(c.next(len(from)), from):]
	}
}

// matches reports whether the next bytes equal want. If so, the cursor ends up after them.
func (c *cursor) matches(want string) bool {
	for len(want) > 0 {
		part := c.next(len(want))
		if string(part) != want[:len(part)] {
			return false
		}
		want = want[len(part):]
	}
	return true
}
