// Package client uses a cache from a program that is not one of its nodes: over the REST
// interface of the reference server, with the keys, options, items and errors of package
// cache.
//
//	c, err := client.Open([]string{"node1:8080", "node2:8080"}, client.Options{Token: token})
//	...
//	item, err := c.Get(ctx, cache.K("account/4711", "balance"))
//	if errors.Is(err, cache.ErrNotFound) {
//
// A call about one key goes to a server that has its data, once an answer has named one. Other calls go to the server that
// answered last. The client tries another server if the first does not answer or cannot serve.
// Each write but a batch with cache.Independent carries a request id, so it is applied once, however often it had
// to be sent. Servers forget ids, so a write that one of them may have got is sent again for 45 s at most, and
// then ends with cache.ErrIndeterminate. Unlike with a Cache, such a write may be applied after a later one to the same key.
// A call ends with its context, or after [Options].Timeout. On Linux a connection that has died silently, as when a firewall has
// forgotten it, is replaced after 5 to 10 s.
//
// The last server that is left to try gets all the remaining time. So name a load balancer twice: a call that it has given to a
// server that hangs is then sent again. The client uses the proxy that HTTP_PROXY, HTTPS_PROXY and NO_PROXY name.
//
// Watch follows the changes of a range over restarts of servers. It asks for them again and again, and occupies a connection
// while it waits.
//
// A token ends, and is replaced by another one. [Options].TokenFrom returns the present one, for instance that of a file: see
// [TokenFile]. A client whose token may be renewed calls RenewToken from time to time.
//
// There is no View and no Update: their functions run beside the data. What reads and then
// writes does so with cache.IfVersion, or with the conditions of a MultiPut.
package client
