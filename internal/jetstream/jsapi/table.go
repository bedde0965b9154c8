package jsapi

import (
	"weir/internal/jetstream/jsroute"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
)

func table() []*endpoint {
	var list []*endpoint
	for _, part := range [][]*endpoint{accountTable, streamTable(), messageTable(), consumerTable(), jobTable(), systemTable()} {
		list = append(list, part...)
	}
	return list
}

var accountTable = []*endpoint{
	{subject: "INFO", by: jsroute.MetaLeader, waits: true, repeat: jsroute.Harmless, response: "account_info", handle: (*call).accountInfo},
	{subject: "BACKUPS.RESTORE", by: jsroute.MetaLeader, waits: true, forSystem: true, response: "io.weir.jetstream.api.v1.backups_restore_response", handle: backupsRestore,
		failure: func(r api.Response) any { return api.BackupsRestoreResponse{Response: r} }},
	{subject: "BACKUPS.SAVE", by: jsroute.MetaLeader, waits: true, forSystem: true, response: "io.weir.jetstream.api.v1.backups_save_response", handle: backupsSave},
}

func streamTable() []*endpoint {
	return []*endpoint{
		{subject: "STREAM.CREATE.*", by: jsroute.MetaLeader, writes: true, response: "stream_create", handle: (*call).streamCreate},
		{subject: "STREAM.UPDATE.*", by: jsroute.MetaLeader, writes: true, response: "stream_update", handle: (*call).streamUpdate},
		{subject: "STREAM.DELETE.*", by: jsroute.MetaLeader, writes: true, response: "stream_delete", handle: (*call).streamDelete},
		{subject: "STREAM.NAMES", by: jsroute.MetaLeader, repeat: jsroute.Harmless, response: "stream_names", handle: (*call).streamNames,
			failure: func(r api.Response) any { return api.StreamNamesResponse{Response: r} }},
		{subject: "STREAM.LIST", by: jsroute.MetaLeader, waits: true, repeat: jsroute.Harmless, response: "stream_list", handle: (*call).streamList,
			failure: func(r api.Response) any { return api.StreamListResponse{Response: r, Streams: []*api.StreamInfo{}} }},
		{subject: "STREAM.INFO.*", by: jsroute.StreamLeader, repeat: jsroute.Harmless, sees: replica.Sent, response: "stream_info", handle: (*call).streamInfo,
			failure: func(r api.Response) any { return api.StreamInfoResponse{Response: r} }},
		{subject: "STREAM.PURGE.*", by: jsroute.StreamLeader, writes: true, sees: replica.Sent, response: "stream_purge", handle: (*call).streamPurge,
			failure: func(r api.Response) any {
				return api.StreamPurgeResponse{SuccessResponse: api.SuccessResponse{Response: r}}
			}},
		{subject: "STREAM.SNAPSHOT.*", by: jsroute.StreamLeader, waits: true, repeat: jsroute.NeverNorRefuse, sees: replica.Sent, response: "stream_snapshot", handle: (*call).streamSnapshot},
		{subject: "STREAM.RESTORE.*", by: jsroute.MetaLeader, writes: true, response: "stream_restore", handle: (*call).streamRestore,
			failure: func(r api.Response) any { return api.StreamRestoreResponse{Response: r} }},
		{subject: "STREAM.LEADER.STEPDOWN.*", by: jsroute.StreamLeader, waits: true, clustered: true, response: "stream_leader_stepdown", handle: (*call).streamStepdown},
		{subject: "STREAM.PEER.REMOVE.*", by: jsroute.MetaLeader, clustered: true, writes: true, response: "stream_remove_peer", handle: (*call).streamPeerRemove},
		{subject: "STREAM.PEER.EVACUATE.*", by: jsroute.MetaLeader, clustered: true, writes: true, response: "stream_evacuate_peer", handle: (*call).streamPeerEvacuate},
		{subject: "STREAM.CANCEL_MOVE.*", by: jsroute.MetaLeader, clustered: true, writes: true, response: "stream_cancel_move", handle: (*call).streamCancelMove},
	}
}

func messageTable() []*endpoint {
	return []*endpoint{
		{subject: "STREAM.MSG.GET.*", by: jsroute.StreamLeader, waits: true, repeat: jsroute.Harmless, sees: replica.Sent, response: "stream_msg_get", handle: (*call).streamMsgGet},
		{subject: "STREAM.MSG.DELETE.*", by: jsroute.StreamLeader, writes: true, response: "stream_msg_delete", handle: (*call).streamMsgDelete},
		{subject: "STREAM.MSG.RETURN.*", by: jsroute.StreamLeader, waits: true, sees: replica.Sent, response: "io.weir.jetstream.api.v1.stream_msg_return_response", handle: (*call).streamMsgReturn,
			failure: func(r api.Response) any { return api.StreamMsgReturnResponse{Response: r} }},
		{subject: "DIRECT.GET.*", by: jsroute.DirectReader, repeat: jsroute.HarmlessIfSingle, sees: replica.Sent, handle: (*call).directGet},
		{subject: "DIRECT.GET.*.>", by: jsroute.DirectReader, repeat: jsroute.HarmlessIfSingle, sees: replica.Sent, handle: (*call).directGetLast},
	}
}

func consumerTable() []*endpoint {
	return []*endpoint{
		{subject: "CONSUMER.CREATE.*", by: jsroute.StreamLeader, bodyFirst: true, writes: true, sees: replica.Sent, response: "consumer_create", handle: (*call).consumerCreate},
		{subject: "CONSUMER.CREATE.*.*", by: jsroute.StreamLeader, bodyFirst: true, writes: true, sees: replica.Sent, response: "consumer_create", handle: (*call).consumerCreate},
		{subject: "CONSUMER.CREATE.*.*.>", by: jsroute.StreamLeader, bodyFirst: true, writes: true, sees: replica.Sent, response: "consumer_create", handle: (*call).consumerCreate},
		{subject: "CONSUMER.DURABLE.CREATE.*.*", by: jsroute.StreamLeader, bodyFirst: true, writes: true, sees: replica.Sent, response: "consumer_create", handle: (*call).consumerDurableCreate},
		{subject: "CONSUMER.INFO.*.*", by: jsroute.ConsumerRunner, bodyFirst: true, waits: true, repeat: jsroute.Harmless, response: "consumer_info", handle: (*call).consumerInfo},
		{subject: "CONSUMER.PENDING.*.*", by: jsroute.ConsumerRunner, waits: true, repeat: jsroute.Harmless, response: "io.weir.jetstream.api.v1.consumer_pending_response", handle: (*call).consumerPending},
		{subject: "CONSUMER.NAMES.*", by: jsroute.StreamLeader, bodyFirst: true, repeat: jsroute.Harmless, response: "consumer_names", handle: (*call).consumerNames,
			failure: func(r api.Response) any { return api.ConsumerNamesResponse{Response: r, Consumers: []string{}} }},
		{subject: "CONSUMER.LIST.*", by: jsroute.StreamLeader, bodyFirst: true, waits: true, repeat: jsroute.Harmless, sees: replica.Sent, response: "consumer_list", handle: (*call).consumerList,
			failure: func(r api.Response) any {
				return api.ConsumerListResponse{Response: r, Consumers: []*api.ConsumerInfo{}}
			}},
		{subject: "CONSUMER.DELETE.*.*", by: jsroute.StreamLeader, bodyFirst: true, writes: true, response: "consumer_delete", handle: (*call).consumerDelete},
		{subject: "CONSUMER.PAUSE.*.*", by: jsroute.StreamLeader, bodyFirst: true, writes: true, response: "consumer_pause", handle: (*call).consumerPause,
			failure: func(r api.Response) any { return api.ConsumerPauseResponse{Response: r} }},
		{subject: "CONSUMER.RESET.*.*", by: jsroute.StreamLeader, writes: true, response: "consumer_reset", handle: (*call).consumerReset,
			failure: func(r api.Response) any { return api.ConsumerResetResponse{Response: r} }},
		{subject: "CONSUMER.RETRY.*.*", by: jsroute.ConsumerRunner, writes: true, response: "io.weir.jetstream.api.v1.consumer_retry_response", handle: (*call).consumerRetry},
		{subject: "CONSUMER.UNPIN.*.*", by: jsroute.ConsumerRunner, writes: true, response: "consumer_unpin", handle: (*call).consumerUnpin},
		{subject: "CONSUMER.PEER.EVACUATE.*.*", by: jsroute.StreamLeader, clustered: true, writes: true, response: "consumer_evacuate_peer", handle: (*call).consumerPeerEvacuate},
		{subject: "CONSUMER.LEADER.STEPDOWN.*.*", by: jsroute.StreamLeader, clustered: true, writes: true, response: "consumer_leader_stepdown", handle: (*call).consumerStepdown},
	}
}

func systemTable() []*endpoint {
	return []*endpoint{
		{subject: "META.LEADER.STEPDOWN", by: jsroute.MetaLeader, waits: true, clustered: true, system: true, response: "meta_leader_stepdown", handle: (*call).metaStepdown},
		{subject: "META.RESCUE", by: jsroute.EveryNode, clustered: true, system: true, response: "meta_rescue", handle: (*call).metaRescue,
			failure: func(r api.Response) any { return api.MetaRescueResponse{Response: r} }},
		{subject: "SERVER.REMOVE", by: jsroute.MetaLeader, waits: true, clustered: true, system: true, response: "meta_server_remove", handle: (*call).serverRemove},
		{subject: "SERVER.EVACUATE", by: jsroute.MetaLeader, waits: true, clustered: true, system: true, response: "meta_server_evacuate", handle: (*call).serverEvacuate},
		{subject: "SERVER.HOLD", by: jsroute.MetaLeader, waits: true, clustered: true, system: true, orGlobal: true, response: "io.weir.jetstream.api.v1.server_hold_response", handle: (*call).serverHold},
		{subject: "SERVER.UPGRADE.INFO", by: jsroute.AnyNode, waits: true, system: true, orGlobal: true, response: upgradeResponse, handle: (*call).upgradeInfo},
		{subject: "SERVER.UPGRADE.FINISH", by: jsroute.MetaLeader, waits: true, system: true, orGlobal: true, response: upgradeResponse, handle: (*call).upgradeFinish},
		{subject: "ACCOUNT.PURGE.*", by: jsroute.MetaLeader, waits: true, system: true, response: "account_purge", handle: (*call).accountPurge},
		{subject: "ACCOUNT.STREAM.MOVE.*.*", by: jsroute.MetaLeader, waits: true, clustered: true, system: true, response: "stream_update", handle: (*call).accountStreamMove},
		{subject: "ACCOUNT.STREAM.CANCEL_MOVE.*.*", by: jsroute.MetaLeader, waits: true, clustered: true, system: true, response: "stream_cancel_move", handle: (*call).accountStreamCancelMove},
	}
}
