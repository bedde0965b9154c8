package apierr

// The errors of nats-server that Weir has, under the names that they have there. Users find them in
// docs/developers/error-codes.md.
var (
	JSAccountResourcesExceededErr                = &Error{400, 10002, "resource limits exceeded for account"}
	JSBadRequestErr                              = &Error{400, 10003, "bad request"}
	JSClusterNoPeersErrF                         = with(400, 10005, "%v")
	JSClusterNotAvailErr                         = &Error{503, 10008, "JetStream system temporarily unavailable"}
	JSClusterRequiredErr                         = &Error{503, 10010, "JetStream clustering support required"}
	JSConsumerCreateErrF                         = with(500, 10012, "%v")
	JSConsumerNameExistErr                       = &Error{400, 10013, "consumer name already in use"}
	JSConsumerNotFoundErr                        = &Error{404, 10014, "consumer not found"}
	JSSnapshotDeliverSubjectInvalidErr           = &Error{400, 10015, "deliver subject not valid"}
	JSConsumerDurableNameNotMatchSubjectErr      = &Error{400, 10017, "consumer name in subject does not match durable name in request"}
	JSConsumerDurableNameNotSetErr               = &Error{400, 10018, "consumer expected to be durable but a durable name was not set"}
	JSConsumerEphemeralWithDurableNameErr        = &Error{400, 10020, "consumer expected to be ephemeral but a durable name was set in request"}
	JSStreamExternalApiOverlapErrF               = withTwo(400, 10021, "stream external api prefix %v must not overlap with %v")
	JSStreamExternalDelPrefixOverlapsErrF        = withTwo(400, 10022, "stream external delivery prefix %v overlaps with stream subject %v")
	JSInsufficientResourcesErr                   = &Error{503, 10023, "insufficient resources"}
	JSStreamInvalidExternalDeliverySubjErrF      = with(400, 10024, "stream external delivery prefix %v must not contain wildcards")
	JSInvalidJSONErr                             = with(400, 10025, "invalid JSON: %v")
	JSMaximumConsumersLimitErr                   = &Error{400, 10026, "maximum consumers limit reached"}
	JSMaximumStreamsLimitErr                     = &Error{400, 10027, "maximum number of streams reached"}
	JSMemoryResourcesExceededErr                 = &Error{500, 10028, "insufficient memory resources available"}
	JSMirrorConsumerSetupFailedErrF              = with(500, 10029, "%v")
	JSMirrorMaxMessageSizeTooBigErr              = &Error{400, 10030, "stream mirror must have max message size >= source"}
	JSMirrorWithSourcesErr                       = &Error{400, 10031, "stream mirrors can not also contain other sources"}
	JSMirrorWithSubjectsErr                      = &Error{400, 10034, "stream mirrors can not contain subjects"}
	JSNoAccountErr                               = &Error{503, 10035, "account not found"}
	JSNoMessageFoundErr                          = &Error{404, 10037, "no message found"}
	JSNotEmptyRequestErr                         = &Error{400, 10038, "expected an empty request payload"}
	JSNotEnabledForAccountErr                    = &Error{503, 10039, "JetStream not enabled for account"}
	JSClusterPeerNotMemberErr                    = &Error{400, 10040, "peer not a member"}
	JSRaftGeneralErrF                            = with(500, 10041, "%v")
	JSRestoreSubscribeFailedErrF                 = withTwo(500, 10042, "JetStream unable to subscribe to restore snapshot %v: %v")
	JSSequenceNotFoundErrF                       = with(400, 10043, "sequence %v not found")
	JSClusterServerNotMemberErr                  = &Error{400, 10044, "server is not a member of the cluster"}
	JSSourceConsumerSetupFailedErrF              = with(500, 10045, "%v")
	JSSourceMaxMessageSizeTooBigErr              = &Error{400, 10046, "stream source must have max message size >= target"}
	JSStorageResourcesExceededErr                = &Error{500, 10047, "insufficient storage resources available"}
	JSStreamCreateErrF                           = with(500, 10049, "%v")
	JSStreamGeneralErrorF                        = with(500, 10051, "%v")
	JSStreamInvalidConfigF                       = with(500, 10052, "%v")
	JSStreamMessageExceedsMaximumErr             = &Error{400, 10054, "message size exceeds maximum allowed"}
	JSStreamMirrorNotUpdatableErr                = &Error{400, 10055, "stream mirror configuration can not be updated"}
	JSStreamMismatchErr                          = &Error{400, 10056, "stream name in subject does not match request"}
	JSStreamMsgDeleteFailedF                     = with(500, 10057, "%v")
	JSStreamNameExistErr                         = &Error{400, 10058, "stream name already in use with a different configuration"}
	JSStreamNotFoundErr                          = &Error{404, 10059, "stream not found"}
	JSStreamNotMatchErr                          = &Error{400, 10060, "expected stream does not match"}
	JSStreamRestoreErrF                          = with(500, 10062, "restore failed: %v")
	JSStreamSnapshotErrF                         = with(500, 10064, "snapshot failed: %v")
	JSStreamSubjectOverlapErr                    = &Error{400, 10065, "subjects overlap with an existing stream"}
	JSStreamUpdateErrF                           = with(500, 10069, "%v")
	JSStreamWrongLastMsgIDErrF                   = with(400, 10070, "wrong last msg ID: %v")
	JSStreamWrongLastSequenceErrF                = with(400, 10071, "wrong last sequence: %v")
	JSStreamReplicasNotSupportedErr              = &Error{500, 10074, "replicas > 1 not supported in non-clustered mode"}
	JSPeerRemapErr                               = &Error{503, 10075, "peer remap failed"}
	JSStreamStoreFailedF                         = with(503, 10077, "%v")
	JSConsumerDeliverToWildcardsErr              = &Error{400, 10079, "consumer deliver subject has wildcards"}
	JSConsumerPushMaxWaitingErr                  = &Error{400, 10080, "consumer in push mode can not set max waiting"}
	JSConsumerDeliverCycleErr                    = &Error{400, 10081, "consumer deliver subject forms a cycle"}
	JSConsumerMaxPendingAckPolicyRequiredErr     = &Error{400, 10082, "consumer requires ack policy for max ack pending"}
	JSConsumerSmallHeartbeatErr                  = &Error{400, 10083, "consumer idle heartbeat needs to be >= 100ms"}
	JSConsumerPullRequiresAckErr                 = &Error{400, 10084, "consumer in pull mode requires explicit ack policy on workqueue stream"}
	JSConsumerPullWithRateLimitErr               = &Error{400, 10086, "consumer in pull mode can not have rate limit set"}
	JSConsumerHBRequiresPushErr                  = &Error{400, 10088, "consumer idle heartbeat requires a push based consumer"}
	JSConsumerFCRequiresPushErr                  = &Error{400, 10089, "consumer flow control requires a push based consumer"}
	JSConsumerDirectRequiresPushErr              = &Error{400, 10090, "consumer direct requires a push based consumer"}
	JSConsumerDirectRequiresEphemeralErr         = &Error{400, 10091, "consumer direct requires an ephemeral consumer"}
	JSConsumerInvalidPolicyErrF                  = with(400, 10094, "%v")
	JSConsumerInvalidSamplingErrF                = with(400, 10095, "failed to parse consumer sampling configuration: %v")
	JSStreamHeaderExceedsMaximumErr              = &Error{400, 10097, "header size exceeds maximum allowed of 64k"}
	JSConsumerWQRequiresExplicitAckErr           = &Error{400, 10098, "workqueue stream requires explicit ack"}
	JSConsumerWQMultipleUnfilteredErr            = &Error{400, 10099, "multiple non-filtered consumers not allowed on workqueue stream"}
	JSConsumerWQConsumerNotUniqueErr             = &Error{400, 10100, "filtered consumer not unique on workqueue stream"}
	JSConsumerWQConsumerNotDeliverAllErr         = &Error{400, 10101, "consumer must be deliver all on workqueue stream"}
	JSConsumerNameTooLongErrF                    = with(400, 10102, "consumer name is too long, maximum allowed is %v")
	JSConsumerBadDurableNameErr                  = &Error{400, 10103, "durable name can not contain '.', '*', '>'"}
	JSConsumerDescriptionTooLongErrF             = with(400, 10107, "consumer description is too long, maximum allowed is %v")
	JSConsumerWithFlowControlNeedsHeartbeats     = &Error{400, 10108, "consumer with flow control also needs heartbeats"}
	JSStreamSealedErr                            = &Error{400, 10109, "invalid operation on sealed stream"}
	JSStreamPurgeFailedF                         = with(500, 10110, "%v")
	JSStreamRollupFailedF                        = with(500, 10111, "%v")
	JSConsumerInvalidDeliverSubject              = &Error{400, 10112, "invalid push consumer deliver subject"}
	JSStreamMaxBytesRequired                     = &Error{400, 10113, "account requires a stream config to have max bytes set"}
	JSConsumerMaxRequestExpiresTooSmall          = &Error{400, 10115, "consumer max request expires needs to be >= 1ms"}
	JSConsumerMaxDeliverBackoffErr               = &Error{400, 10116, "max deliver is required to be > length of backoff values"}
	JSStreamOfflineErr                           = &Error{500, 10118, "stream is offline"}
	JSConsumerOfflineErr                         = &Error{500, 10119, "consumer is offline"}
	JSNoLimitsErr                                = &Error{400, 10120, "no JetStream default or applicable tiered limit present"}
	JSConsumerMaxPendingAckExcessErrF            = with(400, 10121, "consumer max ack pending exceeds system limit of %v")
	JSStreamMaxStreamBytesExceeded               = &Error{400, 10122, "stream max bytes exceeds account limit max stream bytes"}
	JSStreamMoveAndScaleErr                      = &Error{400, 10123, "can not move and scale a stream in a single update"}
	JSStreamMoveInProgressErr                    = &Error{400, 10124, "stream move already in progress"}
	JSConsumerMaxRequestBatchExceededF           = with(400, 10125, "consumer max request batch exceeds server limit of %v")
	JSConsumerReplicasExceedsStream              = &Error{400, 10126, "consumer config replica count exceeds parent stream"}
	JSConsumerNameContainsPathSeparatorsErr      = &Error{400, 10127, "Consumer name can not contain path separators"}
	JSStreamNameContainsPathSeparatorsErr        = &Error{400, 10128, "Stream name can not contain path separators"}
	JSStreamReconfigureNotInProgressErr          = &Error{400, 10129, "stream reconfiguration not in progress"}
	JSStreamNameExistRestoreFailedErr            = &Error{400, 10130, "stream name already in use, cannot restore"}
	JSConsumerCreateFilterSubjectMismatchErr     = &Error{400, 10131, "Consumer create request did not match filtered subject from create subject"}
	JSConsumerCreateDurableAndNameMismatch       = &Error{400, 10132, "Consumer Durable and Name have to be equal if both are provided"}
	JSReplicasCountCannotBeNegative              = &Error{400, 10133, "replicas count cannot be negative"}
	JSConsumerReplicasShouldMatchStream          = &Error{400, 10134, "consumer config replicas must match interest retention stream's replicas"}
	JSConsumerMetadataLengthErrF                 = with(400, 10135, "consumer metadata exceeds maximum size of %v")
	JSConsumerDuplicateFilterSubjects            = &Error{400, 10136, "consumer cannot have both FilterSubject and FilterSubjects specified"}
	JSConsumerMultipleFiltersNotAllowed          = &Error{400, 10137, "consumer with multiple subject filters cannot use subject based API"}
	JSConsumerOverlappingSubjectFilters          = &Error{400, 10138, "consumer subject filters cannot overlap"}
	JSConsumerEmptyFilter                        = &Error{400, 10139, "consumer filter in FilterSubjects cannot be empty"}
	JSSourceDuplicateDetected                    = &Error{400, 10140, "duplicate source configuration detected"}
	JSSourceInvalidStreamName                    = &Error{400, 10141, "sourced stream name is invalid"}
	JSMirrorInvalidStreamName                    = &Error{400, 10142, "mirrored stream name is invalid"}
	JSMirrorWithFirstSeqErr                      = &Error{400, 10143, "stream mirrors can not have first sequence configured"}
	JSSourceMultipleFiltersNotAllowed            = &Error{400, 10144, "source with multiple subject transforms cannot also have a single subject filter"}
	JSSourceInvalidSubjectFilter                 = with(400, 10145, "source transform source: %v")
	JSSourceInvalidTransformDestination          = with(400, 10146, "source transform: %v")
	JSSourceOverlappingSubjectFilters            = &Error{400, 10147, "source filters can not overlap"}
	JSConsumerAlreadyExists                      = &Error{400, 10148, "consumer already exists"}
	JSConsumerDoesNotExist                       = &Error{400, 10149, "consumer does not exist"}
	JSMirrorMultipleFiltersNotAllowed            = &Error{400, 10150, "mirror with multiple subject transforms cannot also have a single subject filter"}
	JSMirrorInvalidSubjectFilter                 = with(400, 10151, "mirror transform source: %v")
	JSMirrorOverlappingSubjectFilters            = &Error{400, 10152, "mirror subject filters can not overlap"}
	JSConsumerInactiveThresholdExcess            = with(400, 10153, "consumer inactive threshold exceeds system limit of %v")
	JSMirrorInvalidTransformDestination          = with(400, 10154, "mirror transform: %v")
	JSStreamTransformInvalidSource               = with(400, 10155, "stream transform source: %v")
	JSStreamTransformInvalidDestination          = with(400, 10156, "stream transform: %v")
	JSPedanticErrF                               = with(400, 10157, "pedantic mode: %v")
	JSConsumerPriorityPolicyWithoutGroup         = &Error{400, 10159, "Setting PriorityPolicy requires at least one PriorityGroup to be set"}
	JSConsumerInvalidPriorityGroupErr            = &Error{400, 10160, "Provided priority group does not exist for this consumer"}
	JSConsumerEmptyGroupName                     = &Error{400, 10161, "Group name cannot be an empty string"}
	JSConsumerInvalidGroupNameErr                = &Error{400, 10162, "Valid priority group name must match A-Z, a-z, 0-9, -_/=)+ and may not exceed 16 characters"}
	JSStreamWrongLastSequenceConstantErr         = &Error{400, 10164, "wrong last sequence"}
	JSMessageTTLInvalidErr                       = &Error{400, 10165, "invalid per-message TTL"}
	JSMessageTTLDisabledErr                      = &Error{400, 10166, "per-message TTL is disabled"}
	JSStreamTooManyRequests                      = &Error{429, 10167, "too many requests"}
	JSMessageIncrDisabledErr                     = &Error{400, 10168, "message counters is disabled"}
	JSMessageIncrMissingErr                      = &Error{400, 10169, "message counter increment is missing"}
	JSMessageIncrPayloadErr                      = &Error{400, 10170, "message counter has payload"}
	JSMessageIncrInvalidErr                      = &Error{400, 10171, "message counter increment is invalid"}
	JSMessageCounterBrokenErr                    = &Error{400, 10172, "message counter is broken"}
	JSMirrorWithCountersErr                      = &Error{400, 10173, "stream mirrors can not also calculate counters"}
	JSAtomicPublishDisabledErr                   = &Error{400, 10174, "atomic publish is disabled"}
	JSAtomicPublishMissingSeqErr                 = &Error{400, 10175, "atomic publish sequence is missing"}
	JSAtomicPublishIncompleteBatchErr            = &Error{400, 10176, "atomic publish batch is incomplete"}
	JSAtomicPublishUnsupportedHeaderBatchErr     = with(400, 10177, "atomic publish unsupported header used: %v")
	JSConsumerPushWithPriorityGroupErr           = &Error{400, 10178, "priority groups can not be used with push consumers"}
	JSAtomicPublishInvalidBatchIDErr             = &Error{400, 10179, "atomic publish batch ID is invalid"}
	JSConsumerAckWaitNegativeErr                 = &Error{400, 10183, "consumer ack wait needs to be positive"}
	JSConsumerBackOffNegativeErr                 = &Error{400, 10184, "consumer backoff needs to be positive"}
	JSRequiredApiLevelErr                        = &Error{412, 10185, "JetStream minimum api level required"}
	JSMirrorWithMsgSchedulesErr                  = &Error{400, 10186, "stream mirrors can not also schedule messages"}
	JSSourceWithMsgSchedulesErr                  = &Error{400, 10187, "stream source can not also schedule messages"}
	JSMessageSchedulesDisabledErr                = &Error{400, 10188, "message schedules is disabled"}
	JSMessageSchedulesPatternInvalidErr          = &Error{400, 10189, "message schedules pattern is invalid"}
	JSMessageSchedulesTargetInvalidErr           = &Error{400, 10190, "message schedules target is invalid"}
	JSMessageSchedulesTTLInvalidErr              = &Error{400, 10191, "message schedules invalid per-message TTL"}
	JSMessageSchedulesRollupInvalidErr           = &Error{400, 10192, "message schedules invalid rollup"}
	JSStreamExpectedLastSeqPerSubjectInvalid     = &Error{400, 10193, "missing sequence for expected last sequence per subject"}
	JSStreamOfflineReasonErrF                    = with(500, 10194, "stream is offline: %v")
	JSConsumerOfflineReasonErrF                  = with(500, 10195, "consumer is offline: %v")
	JSConsumerPriorityGroupWithPolicyNone        = &Error{400, 10196, "consumer can not have priority groups when policy is none"}
	JSConsumerPinnedTTLWithoutPriorityPolicyNone = &Error{400, 10197, "PinnedTTL cannot be set when PriorityPolicy is none"}
	JSMirrorWithAtomicPublishErr                 = &Error{400, 10198, "stream mirrors can not also use atomic publishing"}
	JSAtomicPublishTooLargeBatchErrF             = with(400, 10199, "atomic publish batch is too large: %v")
	JSAtomicPublishInvalidBatchCommitErr         = &Error{400, 10200, "atomic publish batch commit is invalid"}
	JSAtomicPublishContainsDuplicateMessageErr   = &Error{400, 10201, "atomic publish batch contains duplicate message id"}
	JSMessageSchedulesSourceInvalidErr           = &Error{400, 10203, "message schedules source is invalid"}
	JSConsumerInvalidResetErr                    = with(400, 10204, "invalid reset: %v")
	JSBatchPublishDisabledErr                    = &Error{400, 10205, "batch publish is disabled"}
	JSBatchPublishInvalidPatternErr              = &Error{400, 10206, "batch publish pattern is invalid"}
	JSBatchPublishInvalidBatchIDErr              = &Error{400, 10207, "batch publish ID is invalid"}
	JSBatchPublishUnknownBatchIDErr              = &Error{400, 10208, "batch publish ID unknown"}
	JSMirrorWithBatchPublishErr                  = &Error{400, 10209, "stream mirrors can not also use batch publishing"}
	JSAtomicPublishTooManyInflight               = &Error{429, 10210, "atomic publish too many inflight"}
	JSBatchPublishTooManyInflight                = &Error{429, 10211, "batch publish too many inflight"}
	JSMessageSchedulesSchedulerInvalidErr        = &Error{400, 10212, "message schedules invalid scheduler"}
	JSMirrorDurableConsumerCfgInvalid            = &Error{400, 10213, "stream mirror consumer config is invalid"}
	JSMirrorConsumerRequiresAckFCErr             = &Error{400, 10214, "stream mirror consumer requires flow control ack policy"}
	JSSourceDurableConsumerCfgInvalid            = &Error{400, 10215, "stream source consumer config is invalid"}
	JSSourceDurableConsumerDuplicateDetected     = &Error{400, 10216, "duplicate stream source consumer detected"}
	JSSourceConsumerRequiresAckFCErr             = &Error{400, 10217, "stream source consumer requires flow control ack policy"}
	JSConsumerAckFCRequiresPushErr               = &Error{400, 10218, "flow control ack policy requires a push based consumer"}
	JSConsumerAckFCRequiresFCErr                 = &Error{400, 10219, "flow control ack policy requires flow control"}
	JSConsumerAckFCRequiresMaxAckPendingErr      = &Error{400, 10220, "flow control ack policy requires max ack pending"}
	JSConsumerAckFCRequiresNoAckWaitErr          = &Error{400, 10221, "flow control ack policy requires unset ack wait"}
	JSConsumerAckFCRequiresNoMaxDeliverErr       = &Error{400, 10222, "flow control ack policy requires unset max deliver"}
	JSMessageSchedulesTimeZoneInvalidErr         = &Error{400, 10223, "message schedules time zone is invalid"}
	JSClusterRescueErr                           = with(400, 10224, "JetStream system rescue not applied: %v")
	JSConsumerStreamIdentityMismatchF            = with(400, 10225, "consumer's stream identity does not match: %v")
	JSStreamReconfigureInProgressErr             = &Error{400, 10226, "stream reconfiguration already in progress"}
	JSMessageSourceHdrNotAllowedErr              = &Error{400, 10227, "message stream source header is not allowed"}
)

// Errors that only Weir has. Their codes are far above those of nats-server.
var (
	// WeirAckLost means that the delivery which a publish wants to acknowledge no longer belongs to
	// the client.
	WeirAckLost    = with(409, 60001, "the delivery in the Weir-Ack header is no longer pending: %v")
	WeirAckTimeout = &Error{503, 60002, "the consumer of a Weir-Ack header did not answer in time: nothing was stored"}
	// WeirAckInvalid means that the Weir-Ack header is malformed, or that the consumer does not
	// allow it.
	WeirAckInvalid = with(400, 60003, "invalid Weir-Ack header: %v")
	// 60004 is retired.
	// InternalError means that the request met a fault in Weir, whose stack is in the log.
	InternalError = &Error{500, 60005, "internal error: see the log of the server"}
	// WeirNoLetter means that a message that is to be sent back is not a dead letter.
	WeirNoLetter = with(400, 60006, "message %v is not a dead letter")
	// WeirNotReturned means that it is not known whether a dead letter was sent back.
	WeirNotReturned = with(503, 60007, "the stream did not answer: the dead letter may have been sent back. Repeat the request: %v")
	// WeirSubjectGone means that a dead letter cannot go back, as its stream no longer has its
	// subject.
	WeirSubjectGone = withTwo(400, 60008, "the stream %v has no subject for %v any more")
	// WeirBackups means that the backups in the bucket cannot be read, perhaps only temporarily.
	WeirBackups = with(503, 60009, "backups: %v")
	// WeirFilterGone means that a dead letter cannot go back to its consumer alone.
	WeirFilterGone = withTwo(400, 60010, "the filters of consumer %v do not match %v any more")
	// WeirNeedsUpgrade means that a server of the stream may not know what the request asks for.
	WeirNeedsUpgrade = with(503, 60011, "all servers of the stream must know this feature: %v")
	// WeirForbidden means that a request would write into a stream that its sender may not publish
	// to.
	WeirForbidden = withTwo(403, 60012, "%v: no permission to publish to %v")
	// WeirUnread is WeirForbidden for a stream that would store what the sender may not read.
	WeirUnread = withTwo(403, 60012, "%v: no permission to subscribe to %v")
	// WeirServerTooOld means that a server may not know the meta group's commands for holds and
	// automatic moves. Such servers can no longer link, so only the replay of an old log yields it.
	WeirServerTooOld = with(503, 60013, "holds and automatic moves need Weir 0.5.0 on all servers: upgrade %v")
	// WeirUpgradeUnfinished means that a server keeps an upgrade from being finished.
	WeirUpgradeUnfinished = with(503, 60014, "the upgrade cannot be finished: %v")
	// WeirUpgradeFinished means that a server that wants to join cannot read the cluster's format.
	WeirUpgradeFinished = with(503, 60015, "the cluster stores data in a format that server %v cannot read: upgrade that server")
	// WeirNeedsSystemAccount answers a hold or an upgrade that another account asks for.
	WeirNeedsSystemAccount = &Error{403, 60016, "only a user of the system account may ask this"}
	// WeirNotCancelled and WeirCancelLater mean that nothing was deleted.
	WeirNotCancelled = with(409, 60017, "the job cannot be cancelled. %v")
	WeirCancelLater  = with(503, 60018, "the job cannot be cancelled yet: %v")
	// WeirCancelUnsure means that a server or a consumer was lost during a cancel.
	WeirCancelUnsure = with(503, 60019, "the job may be deleted, and a worker may have got it: %v")
	// WeirOtherTenant refuses a message in a stream with weir.tenant_by.
	WeirOtherTenant = with(403, 60020, "the header %v reaches beyond the tenant of the message's subject (weir.tenant_by)")
	// WeirBadJob refuses a request about jobs that a repeat cannot cure.
	WeirBadJob = with(400, 60021, "%v")
	// WeirJobRunning refuses to remove a job.
	WeirJobRunning = &Error{409, 60022, "a worker has the job, or may still run it: cancel it instead"}
	// WeirKeyTaken refuses to send a dead letter back.
	WeirKeyTaken = &Error{409, 60023, "the dead job stays, because an unfinished job has its key"}
)
