// Command cluster runs a consumer group of the unchanged Go client on three servers. It kills one member, stops another
// and kills the group's coordinator. Every message must be processed. The last member must begin at the positions that
// the others committed. At the end all servers but one are killed, and a new client must work with that one.
// LIFTBRIDGE_SERVERS lists the servers as id=address=process id, separated by commas.
//
// Each member is a separate process, so that it can be killed. It is this program, called with the member's name.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"conformance/steps"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	proto "github.com/liftbridge-io/liftbridge-api/v2/go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	group = "crew"
	// patience is how long any step may take before it fails.
	patience = 90 * time.Second
	// leaving is how long a member may take to commit and leave.
	leaving = 10 * time.Second
	// round is how many messages are published to each partition at once.
	round = 10
)

// streams by name, with their partitions.
var streams = map[string]int32{"orders": 3, "returns": 2, "claims": 1}

// given is the environment variable that lists the servers.
const given = "LIFTBRIDGE_SERVERS"

type server struct {
	id, address string
	process     int
}

type streamPartition struct {
	stream    string
	partition int32
}

func main() {
	var servers []server
	for _, text := range strings.Split(os.Getenv(given), ",") {
		parts := strings.Split(text, "=")
		if len(parts) != 3 {
			steps.Fail(given, fmt.Errorf("`%s` is not id=address=process", text))
		}
		process, err := strconv.Atoi(parts[2])
		if err != nil {
			steps.Fail(given, err)
		}
		servers = append(servers, server{parts[0], parts[1], process})
	}
	if len(os.Args) == 2 {
		if err := work(servers, os.Args[1]); err != nil {
			steps.Fail("member "+os.Args[1], err)
		}
		return
	}
	// Members end with the thread that has started them.
	runtime.LockOSThread()
	crew := &crew{
		servers:     servers,
		members:     map[string]*exec.Cmd{},
		lastOffsets: map[streamPartition]int64{},
		seen:        map[string]map[string]bool{},
	}
	crew.run()
	fmt.Println("the Go client's consumer group processes every message while members and servers are killed or stopped")
}

func addresses(servers []server) []string {
	addresses := make([]string, 0, len(servers))
	for _, server := range servers {
		addresses = append(addresses, server.address)
	}
	return addresses
}

// work runs a member. It prints the messages that it processes. When asked to stop, it commits and leaves.
func work(servers []server, name string) error {
	var options []lift.ClientOption
	if name == "third" {
		// This member gives up a partition as soon as it has no leader. The others do so after half a minute.
		options = append(options, lift.ResubscribeWaitTime(0))
	}
	client, err := lift.Connect(addresses(servers), options...)
	if err != nil {
		return err
	}
	often := lift.AutoCheckpoint(500 * time.Millisecond)
	consumer, err := client.CreateConsumer(group, lift.ConsumerID(name), lift.AutoOffsetEarliest(), often)
	if err != nil {
		return err
	}
	names := make([]string, 0, len(streams))
	for name := range streams {
		names = append(names, name)
	}
	asked := make(chan os.Signal, 1)
	signal.Notify(asked, syscall.SIGTERM)
	handler := func(message *lift.Message, err error) {
		// Errors are expected while partitions are reassigned. The test only requires that no message is missed.
		if err == nil {
			fmt.Println(string(message.Value()))
		}
	}
	if err := consumer.Subscribe(context.Background(), names, handler); err != nil {
		return err
	}
	<-asked
	ctx, cancel := context.WithTimeout(context.Background(), leaving)
	defer cancel()
	if err := consumer.Checkpoint(ctx); err != nil {
		return err
	}
	closed := make(chan error, 1)
	go func() { closed <- consumer.Close() }()
	select {
	case err := <-closed:
		return err
	case <-ctx.Done():
		// The consumer has left the group by then. A consumer that is told to close while it looks for its coordinator
		// goes on looking.
		return nil
	}
}

// crew tracks the members, the published messages, and which member processed which message.
type crew struct {
	servers     []server
	client      lift.Client
	members     map[string]*exec.Cmd
	published   int
	lastOffsets map[streamPartition]int64
	mu          sync.Mutex
	seen        map[string]map[string]bool
}

func (c *crew) run() {
	steps.Run("connect", patience, c.connect)
	steps.Run("three members share the work", patience, c.share)
	steps.Run("one member was killed", patience, c.killFirst)
	steps.Run("one member was stopped", patience, c.stopSecond)
	steps.Run("the cluster misses the coordinator that was killed", patience, c.killCoordinator)
	steps.Run("the group works without that coordinator", patience, c.publishRound)
	steps.Run("the stopped member comes back", patience, c.wakeSecond)
	steps.Run("one is left, and leaves once its positions are committed", patience, c.leaveThird)
	steps.Run("another member begins where the others have committed", patience, c.takeOver)
	steps.Run("partitions are described without the server that is gone", patience, c.describePartitions)
	steps.Run("a new client works with the only server that is left", patience, c.useSurvivor)
}

func (c *crew) connect(context.Context) (err error) {
	c.client, err = lift.Connect(addresses(c.servers))
	return err
}

func (c *crew) share(ctx context.Context) error {
	for name, partitions := range streams {
		options := []lift.StreamOption{lift.Partitions(partitions), lift.ReplicationFactor(3)}
		if err := c.client.CreateStream(ctx, name, name, options...); err != nil {
			return err
		}
	}
	for _, name := range []string{"first", "second", "third"} {
		if err := c.start(name); err != nil {
			return err
		}
	}
	return c.publishUntil(ctx, func() bool { return c.count("first") > 0 && c.count("second") > 0 && c.count("third") > 0 })
}

func (c *crew) killFirst(ctx context.Context) error {
	if err := c.end("first", syscall.SIGKILL); err != nil {
		return err
	}
	return c.publishRound(ctx)
}

func (c *crew) stopSecond(ctx context.Context) error {
	if err := c.members["second"].Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	return c.publishRound(ctx)
}

func (c *crew) wakeSecond(ctx context.Context) error {
	if err := c.members["second"].Process.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	// The member was evicted. It rejoins when it fetches its assignments, and gets no messages until then.
	woken := c.published
	return c.publishUntil(ctx, func() bool { return c.sawSince("second", woken) })
}

func (c *crew) leaveThird(ctx context.Context) error {
	if err := c.end("second", syscall.SIGKILL); err != nil {
		return err
	}
	if err := c.publishUntil(ctx, func() bool { return c.sawLastRound("third") }); err != nil {
		return err
	}
	// The Go client starts the handler of a partition before it tracks the position there. So it may never commit the
	// backlog that it has just taken over. It does track this round, which finds all its subscriptions in place.
	if err := c.publishRound(ctx); err != nil {
		return err
	}
	if err := c.awaitCommits(ctx); err != nil {
		return err
	}
	return c.end("third", syscall.SIGTERM)
}

// awaitCommits waits until the group has committed the last message of every partition.
func (c *crew) awaitCommits(ctx context.Context) error {
	for place, last := range c.lastOffsets {
		for {
			committed, err := c.client.FetchCursor(ctx, "__group:"+group, place.stream, place.partition)
			if err != nil {
				return fmt.Errorf("offset %d in partition %d of `%s` is not committed: %w",
					last, place.partition, place.stream, err)
			}
			if committed >= last {
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	return nil
}

func (c *crew) takeOver(ctx context.Context) error {
	before := c.published
	if err := c.start("fourth"); err != nil {
		return err
	}
	if err := c.publishUntil(ctx, func() bool { return c.sawLastRound("fourth") }); err != nil {
		return err
	}
	for number := range before {
		if c.saw("fourth", number) {
			return fmt.Errorf("message %d was committed by others and processed again", number)
		}
	}
	return c.end("fourth", syscall.SIGTERM)
}

// start starts a member and records its output.
func (c *crew) start(name string) error {
	member := exec.Command(os.Args[0], name)
	member.Stderr = os.Stderr
	// The members end with this process, however it ends.
	member.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	servers := make([]string, 0, len(c.servers))
	for _, server := range c.servers {
		servers = append(servers, fmt.Sprintf("%s=%s=%d", server.id, server.address, server.process))
	}
	member.Env = append(os.Environ(), given+"="+strings.Join(servers, ","))
	output, err := member.StdoutPipe()
	if err != nil {
		return err
	}
	if err := member.Start(); err != nil {
		return err
	}
	go func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			c.mu.Lock()
			if c.seen[lines.Text()] == nil {
				c.seen[lines.Text()] = map[string]bool{}
			}
			c.seen[lines.Text()][name] = true
			c.mu.Unlock()
		}
	}()
	c.members[name] = member
	return nil
}

// end stops a member. Only a killed member may exit with an error.
func (c *crew) end(name string, how os.Signal) error {
	member := c.members[name]
	if err := member.Process.Signal(how); err != nil {
		return err
	}
	if err := member.Wait(); err != nil && how != syscall.SIGKILL {
		return err
	}
	return nil
}

// killCoordinator kills the server that coordinates the group. Running members keep their clients. New members get only
// the other servers' addresses, and start only after the cluster has noticed the failure. The Go client fails to
// connect unless it reaches every server that it learns of.
func (c *crew) killCoordinator(ctx context.Context) error {
	metadata, err := c.metadata(ctx)
	if err != nil {
		return err
	}
	coordinator := metadata.GetGroupMetadata()[0].GetCoordinator()
	at := slices.IndexFunc(c.servers, func(server server) bool { return server.id == coordinator })
	if at < 0 {
		return fmt.Errorf("`%s` coordinates the group, which is none of the servers", coordinator)
	}
	if err := syscall.Kill(c.servers[at].process, syscall.SIGKILL); err != nil {
		return err
	}
	c.servers = slices.Delete(c.servers, at, at+1)
	for ; len(metadata.GetBrokers()) > len(c.servers); time.Sleep(100 * time.Millisecond) {
		if metadata, err = c.metadata(ctx); err != nil {
			return fmt.Errorf("the cluster still names `%s`: %w", coordinator, err)
		}
	}
	return c.connect(ctx)
}

// metadata fetches the metadata of the cluster and the group from the first server.
func (c *crew) metadata(ctx context.Context) (*proto.FetchMetadataResponse, error) {
	connection, err := grpc.NewClient(c.servers[0].address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer connection.Close()
	request := &proto.FetchMetadataRequest{Groups: []string{group}}
	return proto.NewAPIClient(connection).FetchMetadata(ctx, request)
}

// publishRound publishes to every partition once and waits until members have processed everything.
func (c *crew) publishRound(ctx context.Context) error {
	return c.publishUntil(ctx, func() bool { return true })
}

// publishUntil publishes until the condition holds and members have processed all messages.
func (c *crew) publishUntil(ctx context.Context, isSo func() bool) error {
	for {
		for name, partitions := range streams {
			for number := range partitions * round {
				c.publish(ctx, name, number%partitions)
			}
		}
		if ctx.Err() != nil {
			return fmt.Errorf("message %d was not acknowledged", c.published)
		}
		for number := range c.published {
			for !c.saw("", number) {
				if ctx.Err() != nil {
					return fmt.Errorf("no member has processed message %d of %d", number, c.published)
				}
				time.Sleep(5 * time.Millisecond)
			}
		}
		if isSo() {
			return nil
		}
	}
}

// publish retries until the message is stored, because a server may be down.
func (c *crew) publish(ctx context.Context, stream string, partition int32) {
	value := []byte(fmt.Sprint(c.published))
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		ack, err := c.client.Publish(attempt, stream, value, lift.ToPartition(partition), lift.AckPolicyAll())
		cancel()
		if err == nil {
			c.published++
			c.lastOffsets[streamPartition{stream, partition}] = ack.Offset()
			return
		}
	}
}

// saw says whether the member has processed the message. An empty name means any member.
func (c *crew) saw(member string, number int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	by := c.seen[fmt.Sprint(number)]
	return by[member] || member == "" && len(by) > 0
}

// sawSince says whether the member has processed any message from this one on.
func (c *crew) sawSince(member string, number int) bool {
	for ; number < c.published; number++ {
		if c.saw(member, number) {
			return true
		}
	}
	return false
}

// sawLastRound says whether the member has processed the last message in every partition.
func (c *crew) sawLastRound(member string) bool {
	count := 0
	for _, partitions := range streams {
		count += int(partitions) * round
	}
	for number := c.published - count; number < c.published; number++ {
		if !c.saw(member, number) {
			return false
		}
	}
	return true
}

func (c *crew) count(member string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := 0
	for _, by := range c.seen {
		if by[member] {
			count++
		}
	}
	return count
}
