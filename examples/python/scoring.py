"""A scikit-learn model that scores the view `features` of docs/TUTORIAL.md. From the repository's root:

pip install './clients/python[functions]' scikit-learn
keystead dev --port 7400    # then follow the tutorial, and in its second terminal:
keystead deploy examples/python/scoring.py
python3 examples/python/scoring.py
"""

from typing import TypeAlias

import numpy as np
from numpy.typing import NDArray
from sklearn.ensemble import RandomForestClassifier

import keystead

Floats: TypeAlias = NDArray[np.float64]


def train() -> RandomForestClassifier:
    """Learns from invented cards. The seeds give every worker the same model; a real one would come in a wheel."""
    random = np.random.default_rng(7)
    honest = random.poisson([40, 1, 400, 10, 1], (500, 5)) * random.exponential(size=(500, 5))
    stolen = random.poisson([600, 6, 900, 14, 3], (500, 5)) * random.exponential(size=(500, 5))
    model = RandomForestClassifier(n_estimators=10, max_depth=5, random_state=7)
    return model.fit(np.vstack([honest, stolen]), [False] * 500 + [True] * 500)


MODEL = train()


@keystead.function
def risk(sum_1h: Floats, count_1h: Floats, sum_7d: Floats, count_7d: Floats, devices: Floats) -> Floats:
    """The probability that a card is stolen. One call scores a whole batch of cards."""
    return np.asarray(MODEL.predict_proba(np.column_stack([sum_1h, count_1h, sum_7d, count_7d, devices]))[:, 1])


def main() -> None:
    with keystead.connect() as grid:
        grid.sql("""CREATE MATERIALIZED VIEW scores AS
            SELECT card, risk(COALESCE(sum_1h, 0), count_1h, sum_7d, count_7d, devices) AS risk FROM features""")
        for card, score in grid.sql("SELECT card, risk FROM scores ORDER BY risk DESC LIMIT 10"):
            print(f"{card}: {score:.2f}")


if __name__ == "__main__":
    main()
