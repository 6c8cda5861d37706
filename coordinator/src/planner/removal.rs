//! The change of voters that takes coordinators out of the cluster and keeps a quorum. Pure.

use super::coordinators::Change;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Voter {
    pub id: u64,
    pub responds: bool,
}

/// Drops the voters among `leaving`, and gives their votes to `spares` as far as there are any.
///
/// # Errors
/// The voters that remain would have no quorum; says why, and the way out.
pub(crate) fn without(voters: &[Voter], spares: &[u64], leaving: &[u64]) -> Result<Change, String> {
    let (dropped, kept): (Vec<&Voter>, Vec<&Voter>) = voters.iter().partition(|voter| leaving.contains(&voter.id));
    if dropped.is_empty() {
        return Ok(Change::default());
    }
    let mut add: Vec<u64> = spares.iter().copied().filter(|id| !leaving.contains(id)).take(dropped.len()).collect();
    // An even number of voters tolerates no more failures than one voter less.
    if add.len() < dropped.len() && (kept.len() + add.len()).is_multiple_of(2) {
        add.pop();
    }
    let count = kept.len() + add.len();
    if count == 0 {
        return Err("no voter would be left; start another coordinator first".to_owned());
    }
    let silent: Vec<String> = kept.iter().filter(|voter| !voter.responds).map(|voter| voter.id.to_string()).collect();
    if silent.len() * 2 >= count {
        return Err(format!(
            "the quorum would be lost: of {count} voter(s) that would be left, coordinator {} does not respond; start it, \
             remove it too, or start another coordinator",
            silent.join(" and ")
        ));
    }
    Ok(Change { add, drop: dropped.iter().map(|voter| voter.id).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voters 1 to `count`; returns the spares that are added.
    fn added(count: u64, silent: &[u64], spares: &[u64], leaving: &[u64]) -> Result<Vec<u64>, String> {
        let voters: Vec<Voter> = (1..=count).map(|id| Voter { id, responds: !silent.contains(&id) }).collect();
        without(&voters, spares, leaving).map(|change| change.add)
    }

    #[test]
    fn spares_take_the_votes_unless_that_only_makes_the_number_even() {
        assert_eq!(added(3, &[], &[8, 9], &[3]), Ok(vec![8]));
        assert_eq!(added(3, &[], &[8, 9], &[3, 8]), Ok(vec![9]));
        assert_eq!(added(1, &[], &[8], &[1]), Ok(vec![8]));
        assert_eq!(added(5, &[], &[8], &[4, 5]), Ok(vec![]));
        assert_eq!(added(3, &[], &[8, 9], &[8]), Ok(vec![]));
    }

    #[test]
    fn a_majority_of_the_remaining_voters_must_respond() {
        assert!(added(3, &[], &[], &[2, 3]).is_ok());
        assert!(added(3, &[3], &[], &[3]).is_ok());
        assert!(added(3, &[3], &[], &[2, 3]).is_ok());
        assert!(added(3, &[3], &[8], &[2]).is_ok());
        assert!(added(3, &[3], &[], &[2]).unwrap_err().contains("coordinator 3 does not respond"));
        assert!(added(5, &[1, 2], &[], &[4, 5]).unwrap_err().contains("quorum would be lost"));
        assert!(added(3, &[], &[], &[1, 2, 3]).unwrap_err().contains("no voter"));
    }
}
