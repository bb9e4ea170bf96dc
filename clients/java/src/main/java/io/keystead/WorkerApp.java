package io.keystead;

import io.keystead.functions.internal.Handler;
import io.keystead.v1.WorkerHello;
import java.util.Map;

/** What a worker declares to the peers, and its code by name. */
record WorkerApp(WorkerHello hello, Map<String, TaskHandler<?>> tasks, Map<String, Handler> functions) { }
