"""Compares the data of all nodes. A replica can stream although its data differ from the leader's."""
from clients import TABLE, Clients, DatabaseError, query
from cluster import Cluster
from hosts import wait_until
from workload import SUMMARY, Workload


def common_answer(cluster: Cluster, question: str, seconds: float) -> tuple[object, ...]:
    """Waits until all nodes give the same answer; raises TimeoutError with their answers."""
    answers: dict[str, tuple[object, ...]] = {}

    def equal() -> bool:
        for node in cluster.nodes:
            try:
                answers[node.name] = query(node.address, question)[0]
            except DatabaseError as error:
                answers[node.name] = (str(error).strip(),)
                return False
        return len(set(answers.values())) == 1

    try:
        wait_until(equal, seconds, "all nodes have the same data")
    except TimeoutError as error:
        raise TimeoutError(f"{error}; {answers}") from None
    return answers[cluster.nodes[0].name]


def differences(cluster: Cluster, clients: Clients, seconds: float) -> list[str]:
    """Returns the failures. The clients continue, so only the rows up to now are compared."""
    sent = " or ".join(f"id between {one.first_row} and {one.row}" for one in clients.all)
    try:
        common_answer(cluster, f"select count(*), sum(id) from {TABLE} where {sent}", seconds)
        for client in clients.all:
            if isinstance(client, Workload):
                client.wait_for_job(seconds)
                with client.at_rest():
                    total = common_answer(cluster, SUMMARY, seconds)[0]
                if total != 0:
                    return [f"a part of a transaction is missing: the accounts add up to {total}"]
    except TimeoutError as error:
        return [str(error)]
    return []
