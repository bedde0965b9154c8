package sim

import (
	"fmt"
	"strings"
)

const (
	clusterName = "sim" // the cluster's name in a world that has only one
	storeDir    = "/store"
)

// The ports of every server. Each has a host of its own, named like the server.
const (
	clientPort  = 4222
	routePort   = 6222
	gatewayPort = 7222
	leafPort    = 7422
	mqttPort    = 1883
)

// configuration is the text of a server's configuration file.
func (n *node) configuration() string {
	w := n.world
	text := fmt.Sprintf("server_name: %s\nport: %d\n%s\n", n.name, clientPort, w.accounts)
	if n.tag != "" {
		text += fmt.Sprintf("server_tags: [%s]\n", n.tag)
	}
	if w.options.Suspending {
		text += fmt.Sprintf("ping_interval: %q\n", pingInterval)
	}
	store := fmt.Sprintf("store_dir: %q, max_memory_store: 1GB, max_file_store: 1GB", storeDir)
	if n.memoryOnly {
		store = strings.TrimSuffix(store, "1GB") + "0"
	}
	if w.options.JetStream != "" {
		store += ", " + w.options.JetStream
	}
	switch {
	case n.isLeaf():
		return text + fmt.Sprintf("jetstream { %s, domain: %s }\nleafnodes { remotes: [ { urls: %s } ] }\n", store, edgeDomain, w.urls(clusterName, leafPort))
	case w.leaf != nil:
		text += fmt.Sprintf("jetstream { %s, domain: %s }\nleafnodes { port: %d }\n", store, hubDomain, leafPort)
	default:
		text += fmt.Sprintf("jetstream { %s }\n", store)
	}
	if w.options.Devices {
		text += fmt.Sprintf("mqtt { port: %d }\n", mqttPort)
	}
	if len(w.nodes) > 1 {
		// Spare servers join although no routes list them.
		text += fmt.Sprintf("cluster { name: %s, port: %d, routes: %s, compression: %s, trusted_network: true }\n",
			n.cluster(), routePort, w.urls(n.cluster(), routePort), n.compression())
	}
	if w.options.Clusters > 1 {
		text += fmt.Sprintf("gateway { name: %s, port: %d, gateways: [\n", n.cluster(), gatewayPort)
		for i := range w.options.Clusters {
			text += fmt.Sprintf("{ name: %s, urls: %s }\n", nameOfCluster(i), w.urls(nameOfCluster(i), gatewayPort))
		}
		text += "] }\n"
	}
	return text
}

// compression is the mode of a server's routes. Tests with slow lines count on the size of their
// padding, so only schedules compress.
func (n *node) compression() string {
	if o := &n.world.options; o.Steps > 0 {
		return []string{"accept", "s2_fast", "s2_auto", "off"}[(int(o.Seed)+n.index)%4]
	}
	return "off"
}

// urls is the list of a port's addresses on all servers of a cluster.
func (w *world) urls(cluster string, port int) string {
	var list []string
	for _, n := range w.nodes {
		if n.cluster() == cluster && !n.spare {
			list = append(list, fmt.Sprintf(`"nats://%s:%d"`, n.hostName(), port))
		}
	}
	return "[" + strings.Join(list, ", ") + "]"
}
